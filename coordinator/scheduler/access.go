package scheduler

import (
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// accessRules refuse a matching host on which the step is not allowed, or which cannot isolate it.
var accessRules = []rule{protectedPoolRule{}, hostAccessRule{}, capabilityRule{}}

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

// capabilityRule requires an agent that supports every feature of the step.
type capabilityRule struct{}

func (capabilityRule) key(n *Need) string { return fmt.Sprint(n.Requires, n.Untrusted, n.fallback()) }

func (capabilityRule) refuses(_ *Fleet, n *Need, h *Host) bool { return h.missingCapability(n) != "" }

func (capabilityRule) explain(s *survey, h *Host) WhyNot {
	missing := h.missingCapability(s.need)
	problem := h.Agent.Tags[ci.TagPrivateEngines]
	if missing == ci.CapPrivateEngine && problem != "" {
		return h.explainNoFallback(s.need, noPrivateEngine(h.Agent.Name, problem))
	}
	return WhyNot{
		Code: ci.WaitUpgrade, Message: fmt.Sprintf("no matching agent supports %s: upgrade the agents with `slipway agent upgrade`", missing),
		Detail: fmt.Sprintf("agent %s runs slipway %s", h.Agent.Name, h.Agent.Version),
	}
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
	if h.restricts(n) && !slices.Contains(h.Agent.Capabilities, ci.CapRestricted) {
		return ci.CapRestricted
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
	switch {
	case n.fallback() == "":
	case n.Untrusted:
		why.Message += "; pull requests from forks never use the host's engine"
	case h.restricts(n):
		why.Message += fmt.Sprintf("; tenant %s has no access to the host's engine", n.Tenant)
		why.Detail += fmt.Sprintf(", or ask an administrator to run `slipway tenant grant %s %s`", n.Tenant, ci.GrantHostAccess)
	default:
		why.Message += "; that agent is too old to use the host's engine instead"
		why.Detail += ", or upgrade the agent with `slipway agent upgrade`"
	}
	return why
}

// noPrivateEngine explains an agent's ci.TagPrivateEngines.
func noPrivateEngine(agent, problem string) WhyNot {
	why := WhyNot{
		Code:    ci.WaitNoAgent,
		Message: fmt.Sprintf("the step needs a private Docker engine, and agent %s %s", agent, strings.ReplaceAll(problem, "-", " ")),
		Detail:  "run `slipway doctor` on that host for the remedy",
	}
	cause, failing := strings.CutPrefix(problem, ci.PrivateEnginesFailing)
	if failing {
		why.Message = fmt.Sprintf("the step needs a private Docker engine, and those of agent %s keep failing: %s", agent, cause)
		why.Detail = "fix the host and check it with `slipway doctor`; the agent then recovers within minutes"
	}
	if problem == "off" {
		why.Message = fmt.Sprintf("the step needs a private Docker engine, and agent %s has them turned off", agent)
		why.Detail = "remove `private_engines: false` from its agent.yaml, or --no-private-engines from `slipway dev`"
	}
	return why
}
