package service

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Restore marks a service whose description comes from a snapshot, and so may be older
// than what its hosts run. The next deployment that succeeds removes the mark.
type Restore struct {
	// Last is the snapshot's highest deployment number.
	Last int
	// Newer lists the instances of deployments that the snapshot lacks. They keep serving:
	// the snapshot's release may not work with the data that they have migrated.
	Newer []NewerInstance `json:",omitempty"`
}

// NewerInstance is an instance of a deployment that started after the snapshot.
type NewerInstance struct {
	ID      InstanceID
	Agent   ci.AgentID
	Running Running
	Healthy bool `json:",omitempty"`
}

// Running describes an instance that its host keeps running, for a cluster that has no record of it.
type Running struct {
	Deployment int
	Release    string // short name
	Commit     string `json:",omitempty"`
	Port       int
	Protocol   Protocol
	Process    string `json:",omitempty"`
}

// Running is zero for a task and for an instance that is not meant to serve.
func (a *Assignment) Running() Running {
	if a.Task || a.Want != WantRun {
		return Running{}
	}
	return Running{
		Deployment: a.Deployment, Release: a.Release, Commit: a.Commit, Port: a.Config.Port, Protocol: a.Config.Protocol, Process: a.Process,
	}
}

// Newer returns Restore.Newer, or nil.
func (s *Service) Newer() []NewerInstance {
	if s.Restore == nil {
		return nil
	}
	return s.Restore.Newer
}

// NewerInstance returns the entry of Restore.Newer with the given ID, or nil.
func (s *Service) NewerInstance(id InstanceID) *NewerInstance {
	if i := slices.IndexFunc(s.Newer(), func(n NewerInstance) bool { return n.ID == id }); i >= 0 {
		return &s.Restore.Newer[i]
	}
	return nil
}
