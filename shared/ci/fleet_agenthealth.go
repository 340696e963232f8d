package ci

import (
	"strings"
	"time"
)

// These states are never stored in Agent.State. Agent.Status derives them.
const (
	// AgentUnhealthy is a connected agent that takes no steps because its host is broken.
	AgentUnhealthy AgentState = "unhealthy"
	// AgentStopped is a silent agent that announced its shutdown.
	AgentStopped AgentState = "stopped"
)

// UnhealthyPrefix begins Agent.Refuses if the agent has found a fault in its own host. The cause follows.
const UnhealthyPrefix = "unhealthy: "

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

// Cause says what the host cannot do, and names nothing that belongs to a tenant.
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

// Status returns the state that users see. A drain and a lost connection rank above the host's health.
func (a *Agent) Status() AgentState {
	switch {
	case a.State == AgentSilent && a.Stopping:
		return AgentStopped
	case a.State == AgentReady && a.HealthCause() != "":
		return AgentUnhealthy
	default:
		return a.State
	}
}

// HealthCause says why the host is unhealthy, or returns "".
func (a *Agent) HealthCause() string {
	switch {
	case a.Failing:
		return strings.TrimPrefix(a.Refuses, UnhealthyPrefix)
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
