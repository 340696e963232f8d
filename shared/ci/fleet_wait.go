package ci

import "time"

// WaitCode is the machine-readable reason why a step has not started.
type WaitCode string

// The codes.
const (
	WaitNoAgent     WaitCode = "no_agent_matches"
	WaitAgentsFull  WaitCode = "agents_full"
	WaitTenantQuota WaitCode = "tenant_quota"
	WaitPool        WaitCode = "no_agent_of_tenant"   // those that match are in other tenants' pools
	WaitUpgrade     WaitCode = "agent_upgrade_needed" // the matching agents lack a capability
	WaitHostAccess  WaitCode = "no_host_access"       // the step needs the host, and the tenant is restricted
	WaitApproval    WaitCode = "blocked_on_approval"
	WaitDraining    WaitCode = "all_matching_agents_draining"
	WaitRefused     WaitCode = "agents_refuse_work" // their disks are full
	WaitUnanswered  WaitCode = "agents_do_not_answer"
	WaitUnhealthy   WaitCode = "agents_unhealthy"       // the matching hosts are withdrawn or report a fault
	WaitOtherHost   WaitCode = "waiting_for_other_host" // the hosts with free slots have failed the step
	WaitCache       WaitCode = "cache_in_use"           // another step holds its exclusive cache on the hosts with free slots
	WaitFiles       WaitCode = "files_unavailable"      // the host that has an earlier step's files is unreachable
	WaitFairShare   WaitCode = "fair_share"
	WaitFor         WaitCode = "waiting_for" // other steps
	WaitBackoff     WaitCode = "backoff"     // an automatic retry's pause
	WaitNoQuorum    WaitCode = "no_quorum"   // there is no leader to schedule it

	WaitHostStarting  WaitCode = "host_starting"  // a pool that scales is starting a host for it
	WaitGroupAtMax    WaitCode = "group_at_max"   // the groups that fit it may have no more hosts
	WaitScalingFailed WaitCode = "scaling_failed" // the groups that fit it do not deliver working hosts
)

// WaitReason says why a step does not run yet. It is computed by the leader
// and never replicated.
type WaitReason struct {
	Code    WaitCode
	Message string    // a human-readable sentence
	Detail  string    // the figures or names behind it
	Since   time.Time // wall; zero when not known
}
