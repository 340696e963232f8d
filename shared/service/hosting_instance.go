package service

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// InstanceID identifies an instance in the cluster.
type InstanceID string

// Want is what the coordinator asks of an instance. It only moves down this list.
type Want string

// The wants.
const (
	// WantPrepare: pull the image and create missing volumes. No capacity is held.
	WantPrepare Want = "prepare"
	// WantRun: run the container and restart it with backoff. A task runs at most once.
	WantRun Want = "run"
	// WantKeep: out of rotation, but available for logs and exec. It is not restarted.
	WantKeep Want = "keep"
	// WantStop: drain connections, stop the container and remove it.
	WantStop Want = "stop"
)

// State is what an agent observes of an instance.
type State string

// The states.
const (
	StatePending State = ""
	StatePulling State = "pulling"
	// StatePrepared: the image and the volumes are on the host.
	StatePrepared State = "prepared"
	// StateStarting: the container runs and is not healthy yet. A running task stays here.
	StateStarting State = "starting"
	StateHealthy  State = "healthy"
	// StateUnhealthy: the container was healthy and now fails its check.
	StateUnhealthy State = "unhealthy"
	// StateRestarting: the container exited or was removed, and waits for its backoff.
	StateRestarting State = "restarting"
	StateDraining   State = "draining"
	// StateCompleted: a task exited with 0.
	StateCompleted State = "completed"
	// StateFailed: the image cannot be pulled, a volume or secret is missing, the
	// container cannot be created, or a task failed. Except for a task, the agent
	// retries with backoff.
	StateFailed State = "failed"
	// StateStopped answers WantStop: no container is left.
	StateStopped State = "stopped"
)

// String returns the state's name.
func (s State) String() string {
	if s == StatePending {
		return "pending"
	}
	return string(s)
}

// MaxMessage bounds Status.Message in bytes.
const MaxMessage = 2 << 10

// Status is the agent's report on one instance.
type Status struct {
	State State `json:",omitempty"`
	// Message gives the cause of a state other than healthy, with the last lines
	// of output after an exit. Secrets are masked.
	Message  string `json:",omitempty"`
	Restarts int    `json:",omitempty"`
	// Digest is the image's REPOSITORY@sha256:... or ID, from StatePrepared on.
	Digest string `json:",omitempty"`
	// Routed says that the host's proxy has applied a table that lists the instance
	// as a backend. A rollout succeeds only then, so its URL answers immediately.
	Routed bool `json:",omitempty"`

	// Exits has the reasons for the latest restarts, newest first. Unused entries are zero.
	// It is an array, and Warnings a string, because statuses are compared with ==.
	Exits [MaxExits]Exit `json:",omitzero"`
	// Warnings has one line for each problem that does not fail the instance, within MaxMessage.
	Warnings string `json:",omitempty"`
	// Killed says that the container outlasted the grace period of its last stop.
	Killed bool `json:",omitempty"`
	// ExitCode and TimedOut say why a job or one-off command failed. Both are zero if its container never ran.
	ExitCode int  `json:",omitempty"`
	TimedOut bool `json:",omitempty"`
	// PasswordID is the Assignment.PasswordID that the agent has applied. PasswordError says why that password does not work.
	PasswordID    string `json:",omitempty"`
	PasswordError string `json:",omitempty"`
	// Platforms has those of Digest, separated by commas, if the host has found them out.
	Platforms string `json:",omitempty"`
}

// Limits of Status.Exits.
const (
	MaxExits      = 5
	MaxExitReason = 300 // bytes
)

// Exit is why a container ended and was restarted.
type Exit struct {
	At     int64  `json:",omitempty"` // Unix time in seconds, by the host's clock
	Reason string `json:",omitempty"`
}

// Restarted counts a restart and keeps its reason.
func (s *Status) Restarted(at time.Time, reason string) {
	s.Restarts++
	copy(s.Exits[1:], s.Exits[:])
	s.Exits[0] = Exit{At: at.Unix(), Reason: ci.Cut(reason, MaxExitReason)}
}

// Instance is one container of a service on one host.
type Instance struct {
	ID         InstanceID
	Deployment int
	Agent      ci.AgentID
	// Process names an entry of Config.Processes or Config.Jobs, or is OneOff. It is empty for `deploy`.
	Process string `json:",omitempty"`
	// Task marks a container that runs once: Config.Before, or with Process a job or a one-off command.
	Task      bool `json:",omitempty"`
	Resources ci.Resources
	Want      Want
	WantSince ci.ClusterTime
	// KeepUntil ends WantKeep.
	KeepUntil ci.ClusterTime `json:",omitempty"`
	// Standby marks an instance of the verified deployment that serves only sandboxes.
	Standby bool `json:",omitempty"`
	Status  Status
	// HealthySince is when the instance first became healthy.
	HealthySince ci.ClusterTime `json:",omitempty"`
	// Epoch is the cluster's epoch at placement. It tells an instance that a
	// restore has forgotten from one that was replaced.
	Epoch     uint64
	CreatedAt time.Time
}

// Holds reports whether the instance occupies capacity on its host.
func (in *Instance) Holds() bool {
	return in.Want != WantPrepare && in.Status.State != StateStopped && in.Status.State != StateCompleted
}

// Serves reports whether the instance can receive traffic.
func (in *Instance) Serves() bool {
	return in.Process == "" && in.Healthy()
}

// Fits reports whether the CPU and memory that are asked for are free.
func Fits(ask, free ci.Resources) bool {
	return ask.MilliCPU <= max(free.MilliCPU, 0) && ask.Memory <= max(free.Memory, 0)
}
