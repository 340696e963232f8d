package scheduler

import (
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/withheld"
	"github.com/slipway-ci/slipway/shared/service"
)

// accessRules refuse a matching host on which the step is not allowed, or which cannot isolate it.
var accessRules = []rule{protectedPoolRule{}, hostAccessRule{}, releaseRule{}, capabilityRule{}}

// tenantRule requires a pool that serves the step's tenant. It is checked first, so that no other rule names
// another tenant's agent.
type tenantRule struct{ keyless }

func (tenantRule) refuses(_ *Fleet, n *Need, h *Host) bool { return !h.Pool.Serves(n.Tenant) }

func (tenantRule) explain(s *survey, _ *Host) WhyNot {
	return WhyNot{
		Code: ci.WaitPool, Message: fmt.Sprintf("no agent that fits serves tenant %s", s.need.Tenant),
		Detail: fmt.Sprintf("%d in other tenants' pools; none of them may run it", s.count(tenantRule{})),
	}
}

// protectedPoolRule keeps other steps out of an environment's reserved pools, and host access out of production.
type protectedPoolRule struct{}

func (protectedPoolRule) key(n *Need) string { return fmt.Sprint(n.Host, n.Environment) }

func (protectedPoolRule) refuses(_ *Fleet, n *Need, h *Host) bool { return h.excludedBy(n) != nil }

func (protectedPoolRule) explain(s *survey, h *Host) WhyNot {
	e := h.excludedBy(s.need)
	if e.Reserved {
		return WhyNot{Code: ci.WaitPool, Message: fmt.Sprintf("the matching agents are in pool %s, which is reserved for environment %s", h.Pool.Name, e.Name)}
	}
	return WhyNot{
		Code:    ci.WaitHostAccess,
		Message: fmt.Sprintf("the step needs host access, and the matching agents host the production environment %s", e.Name),
		Detail:  "join an agent to another pool for builds",
	}
}

// excludedBy returns an environment that keeps a step off this host, or nil.
func (h *Host) excludedBy(n *Need) *service.Environment {
	for _, e := range h.environments() {
		reserved := e.Reserved && e.Name != n.Environment
		shielded := n.Host && e.Shields(h.Pool.Name)
		if reserved || shielded {
			return e
		}
	}
	return nil
}

// hostAccessRule requires host access for a step that needs it. A change of the tenant's grants unblocks its lanes.
type hostAccessRule struct{}

func (hostAccessRule) key(n *Need) string { return fmt.Sprint(n.Host, n.Untrusted) }

func (hostAccessRule) refuses(_ *Fleet, n *Need, h *Host) bool { return n.Host && h.restricts(n) }

func (hostAccessRule) explain(s *survey, _ *Host) WhyNot {
	n := s.need
	hint := ""
	if n.Docker && n.Executor == ci.ExecutorDocker {
		hint = "; " + ci.PrivateEngineHint
	}
	if n.Untrusted {
		return WhyNot{Code: ci.WaitHostAccess, Message: "the step needs host access, which pull requests from forks never have" + hint}
	}
	return WhyNot{
		Code:    ci.WaitHostAccess,
		Message: fmt.Sprintf("the step needs host access, which tenant %s has only in its own pools", n.Tenant) + hint,
		Detail:  fmt.Sprintf("join an agent to a pool of the tenant, or ask an administrator to run `slipway tenant grant %s host_access`", n.Tenant),
	}
}

// restricts reports whether the step would have no host access on this agent.
func (h *Host) restricts(n *Need) bool {
	return n.Untrusted || n.Restricted && h.Pool.Tenant != n.Tenant
}

// releaseRule refuses the stored row of an agent that is too old to register.
type releaseRule struct{ keyless }

func (releaseRule) refuses(_ *Fleet, _ *Need, h *Host) bool { return h.Agent.TooOld() }

func (releaseRule) explain(_ *survey, h *Host) WhyNot {
	reason := withheld.TooOld(h.Agent)
	return WhyNot{Code: ci.WaitUpgrade, Message: "agent " + h.Agent.Name + " " + reason.Cause, Detail: reason.Remedy}
}

// capabilityRule requires an agent that supports every feature of the step.
type capabilityRule struct{}

func (capabilityRule) key(n *Need) string { return fmt.Sprint(n.Requires, n.Untrusted, n.fallback()) }

func (capabilityRule) refuses(_ *Fleet, n *Need, h *Host) bool { return h.missingCapability(n) != "" }

func (capabilityRule) explain(s *survey, h *Host) WhyNot {
	missing := h.missingCapability(s.need)
	feature, reason := withheld.Explain(h.Agent, missing)
	if feature == nil {
		return WhyNot{
			Code: ci.WaitUpgrade, Message: fmt.Sprintf("no matching agent supports %s: upgrade the agents with `slipway agent upgrade`", missing),
			Detail: fmt.Sprintf("agent %s runs slipway %s", h.Agent.Name, h.Agent.Version),
		}
	}
	why := WhyNot{
		Code: ci.WaitNoAgent, Message: fmt.Sprintf("the step needs %s, and agent %s %s", feature.Name, h.Agent.Name, reason.Cause), Detail: reason.Remedy,
	}
	if !slices.Contains(s.need.Requires, missing) { // the step would also accept the host's engine
		return h.explainNoFallback(s.need, why)
	}
	return why
}

func (n *Need) fallback() ci.Capability {
	if n.Build {
		return ci.CapBuild
	}
	return n.Fallback
}

// missingCapability returns a capability that the step requires and the agent has not declared, or "".
func (h *Host) missingCapability(n *Need) ci.Capability {
	for _, c := range n.Requires {
		if !slices.Contains(h.Agent.Capabilities, c) {
			return c
		}
	}
	needsPrivate := n.fallback() != "" && !ci.FallsBackToHost(n.fallback(), h.Agent.Capabilities, h.restricts(n))
	if needsPrivate && !h.privateEngines() {
		return ci.CapPrivateEngine
	}
	return ""
}

func (h *Host) privateEngines() bool {
	return slices.Contains(h.Agent.Capabilities, ci.CapPrivateEngine)
}

// explainNoFallback adds why a build or an Actions job cannot use the host's engine instead.
func (h *Host) explainNoFallback(n *Need, why WhyNot) WhyNot {
	if n.Untrusted {
		why.Message += "; pull requests from forks never use the host's engine"
		return why
	}
	why.Message += fmt.Sprintf("; tenant %s has no access to the host's engine", n.Tenant)
	why.Detail += fmt.Sprintf(", or ask an administrator to run `slipway tenant grant %s %s`", n.Tenant, ci.GrantHostAccess)
	return why
}
