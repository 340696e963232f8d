package ci

import (
	"strings"
	"time"
)

// These states are never stored in Agent.State. Agent.Status derives them.
const (
	// AgentUnhealthy is a connected agent that takes no steps because its host is broken.
	AgentUnhealthy AgentState = "unhealthy"
	// AgentRefusing is a connected agent that takes no steps for now, usually because its disk is full.
	AgentRefusing AgentState = "refusing"
	// AgentStopped is a silent agent that announced its shutdown.
	AgentStopped AgentState = "stopped"
)

// UnhealthyPrefix begins Agent.Refuses if the agent has found a fault in its own host. The cause follows.
const UnhealthyPrefix = "unhealthy: "

// One of these begins Agent.Refuses if the agent takes no steps because it is going to exit.
const (
	EndingPrefix   = "it is about to end: "
	StoppingPrefix = "it was asked to stop"
)

// TagContainerNetwork is the tag with which an agent says that its containers have lost their network.
const TagContainerNetwork = "container_network"

// TagDockerEngine is the tag with which an agent that still runs processes says why its Docker engine is unavailable.
const TagDockerEngine = "docker_engine"

// Withdrawal records that the coordinators give a host no steps, because work that it could not
// start has repeatedly started on other hosts.
type Withdrawal struct {
	// The attempt that was last blamed on the host. Checks repeat its preparation.
	Tenant  TenantID
	Run     RunID
	Step    string
	Attempt AttemptID
	Reason  Reason
	// Detail is the host's latest error. It can name the tenant's repository or image.
	Detail string

	Since time.Time // wall
	// Interval is the pause before the next check, which is due at NextCheck.
	Interval    time.Duration
	NextCheck   ClusterTime
	NextCheckAt time.Time // wall
}

// Cause says what the host cannot do, and names nothing that belongs to a tenant. Its texts are stored in
// events and audit entries, so they must be the same in all versions.
func (w *Withdrawal) Cause() string {
	switch w.Reason {
	case ReasonImagePull:
		return "cannot pull images that other hosts can"
	case ReasonCheckout:
		return "cannot check out repositories that other hosts can"
	case ReasonCache:
		return "cannot prepare caches that other hosts can"
	case ReasonArtifactUpload, ReasonLogUpload:
		return "cannot upload to the bucket, which other hosts can"
	default:
		return "cannot start steps that other hosts can"
	}
}

// Status returns the state for the API, the CLI, the pages and the metrics. A drain and a lost connection rank above the host's health.
func (a *Agent) Status() AgentState {
	switch {
	case a.State == AgentSilent && a.Stopping:
		return AgentStopped
	case a.State != AgentReady:
		return a.State
	case a.HealthCause() != "":
		return AgentUnhealthy
	case strings.HasPrefix(a.Refuses, EndingPrefix), strings.HasPrefix(a.Refuses, StoppingPrefix):
		return AgentDraining
	case a.Refuses != "":
		return AgentRefusing
	default:
		return AgentReady
	}
}

// Warnings returns the faults that the agent reports although it still takes some steps.
func (a *Agent) Warnings() []string {
	var warnings []string
	engine := a.Tags[TagDockerEngine]
	if engine != "" {
		warnings = append(warnings, "it takes no container steps, because its Docker engine is unavailable: "+engine)
	}
	private, failing := strings.CutPrefix(a.Tags[TagPrivateEngines], PrivateEnginesFailing)
	if failing {
		warnings = append(warnings, "it takes no steps that need a private engine, because those keep failing: "+private)
	}
	network := a.Tags[TagContainerNetwork]
	if network != "" {
		warnings = append(warnings, network)
	}
	return warnings
}

// HealthCause says why the host is unhealthy, or returns "".
func (a *Agent) HealthCause() string {
	switch {
	case a.Failing:
		return strings.TrimPrefix(a.Refuses, UnhealthyPrefix)
	case a.Withdrawal != nil && a.Withdrawal.Reason == ReasonExitCode:
		return "has lost the network of its containers"
	case a.Withdrawal != nil:
		return a.Withdrawal.Cause()
	default:
		return ""
	}
}

// TakesWork reports whether the agent accepts new steps and instances when it has capacity.
func (a *Agent) TakesWork() bool {
	return a.State == AgentReady && a.Refuses == "" && a.Withdrawal == nil
}
