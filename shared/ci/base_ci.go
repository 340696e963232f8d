// Package ci defines Slipway's core types, their states and the valid transitions between them. It is deterministic:
// nothing here reads a clock, generates random numbers or does I/O.
package ci

import "time"

// Identifiers are lower-case ULIDs that the object's proposer generates; they enter the replicated state only inside
// commands.
type (
	// TenantID names a tenant. It is the tenant's name itself ([a-z0-9-]).
	TenantID string
	// RunID identifies one run of a workflow.
	RunID string
	// AttemptID identifies one try of a step on one agent.
	AttemptID string
	// AgentID identifies an agent. It is stored on the agent's disk, and does not depend on its address.
	AgentID string
	// TokenID identifies an API token; the secret itself is never stored.
	TokenID string
)

// DefaultTenant is the tenant that a fresh cluster has.
const DefaultTenant TenantID = "default"

// ClusterTime is the cluster's own clock: a duration kept in the replicated state and advanced only by the leader's
// monotonic clock. It pauses without a leader. Deadlines, backoff and queue timeouts use it; wall time is for
// display.
type ClusterTime time.Duration

// Add returns the time d later.
func (t ClusterTime) Add(d time.Duration) ClusterTime { return t + ClusterTime(d) }

// Sub returns the duration from u to t.
func (t ClusterTime) Sub(u ClusterTime) time.Duration { return time.Duration(t - u) }

// String renders the time as a Go duration.
func (t ClusterTime) String() string { return time.Duration(t).String() }
