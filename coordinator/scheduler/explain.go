package scheduler

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// survey groups the fleet's hosts by the obstacle that keeps each from taking one step.
type survey struct {
	need  *Need
	hosts map[obstacle][]*Host
}

// explain returns the reason, for display to users, why no agent takes the step.
func (f *Fleet) explain(need Need) WhyNot {
	n := &need
	f.setExclusion(n)
	s := survey{need: n, hosts: map[obstacle][]*Host{}}
	for _, h := range f.hosts {
		outside := n.Environment != "" && !h.hosts(n.Environment)
		if outside || h.Agent.State == ci.AgentGone {
			continue
		}
		o := f.obstacle(n, h)
		if o == otherTenant && h.mismatch(n, skipFormat) != "" {
			continue
		}
		s.hosts[o] = append(s.hosts[o], h)
	}
	if s.count(noObstacle, noCapacity, reservedForOther, cacheInUse) > 0 {
		return s.explainBusy()
	}
	if s.count(unresponsive, refusingWork, unhealthyHost, unavailable) > 0 {
		return s.explainUnavailable()
	}
	return s.explainUnsuitable()
}

func (s survey) count(obstacles ...obstacle) (n int) {
	for _, o := range obstacles {
		n += len(s.hosts[o])
	}
	return n
}

// example returns an agent with the obstacle, or nil.
func (s survey) example(o obstacle) *ci.Agent {
	if len(s.hosts[o]) == 0 {
		return nil
	}
	return s.hosts[o][len(s.hosts[o])-1].Agent
}

// explainBusy explains a step that some host takes once another step has ended.
func (s survey) explainBusy() WhyNot {
	n := s.need
	if a := s.example(cacheInUse); a != nil {
		return WhyNot{
			Code:    ci.WaitCache,
			Message: fmt.Sprintf("another step uses its exclusive cache on agent %s, and no other matching agent has capacity", a.Name),
			Detail:  "it starts on the first agent on which both are free",
		}
	}
	var slots int
	var free ci.Resources
	reserved := ""
	for _, h := range slices.Concat(s.hosts[noObstacle], s.hosts[noCapacity]) {
		if h.Kept != "" {
			reserved = fmt.Sprintf("; agent %s accepts no other steps until it has capacity for this one", h.Agent.Name)
		}
		slots = max(slots, h.Slots)
		free.MilliCPU = max(free.MilliCPU, h.Free.MilliCPU)
		free.Memory = max(free.Memory, h.Free.Memory)
		free.Disk = max(free.Disk, h.Free.Disk)
	}
	why := WhyNot{
		Code:    ci.WaitAgentsFull,
		Message: describeFull(s.count(noObstacle, noCapacity, reservedForOther)),
		Detail:  describeShortage(n.Resources, slots, free) + reserved,
	}
	if a := s.example(unhealthyHost); a != nil {
		why.Detail += fmt.Sprintf("; agent %s is unhealthy: %s", a.Name, a.HealthCause())
	}
	if s.count(failedStep) > 0 {
		why.Code = ci.WaitOtherHost
		why.Message = s.failure() + ", so it waits for a slot on another host"
	}
	return why
}

// describeShortage compares what a step reserves with the most that any host has free.
func describeShortage(want ci.Resources, slots int, free ci.Resources) string {
	needs := "needs a slot"
	has := fmt.Sprintf("; free at best: %d slots", slots)
	add := func(want, free int64, format func(int64) string, suffix string) {
		if want > 0 {
			needs += ", " + format(want) + suffix
			has += ", " + format(free) + suffix
		}
	}
	add(want.MilliCPU, free.MilliCPU, cores, "")
	add(want.Memory, free.Memory, ci.Size, " of memory")
	add(want.Disk, free.Disk, ci.Size, " of disk")
	return needs + has
}

func cores(milliCPU int64) string {
	if milliCPU == 1000 {
		return "1 core"
	}
	return fmt.Sprintf("%g cores", float64(milliCPU)/1000)
}

// failure describes where the step has failed.
func (s survey) failure() string {
	failed := s.need.failed
	if len(failed.platforms) > 0 {
		return "its image does not run on " + strings.Join(failed.platforms, " or ")
	}
	for _, h := range s.hosts[failedStep] {
		if slices.Contains(failed.agents, h.Agent.ID) {
			return fmt.Sprintf("agent %s could not run it", h.Agent.Name)
		}
	}
	return "other agents could not run it"
}

// explainUnavailable explains a step whose matching hosts take no steps now.
func (s survey) explainUnavailable() WhyNot {
	if a := s.example(unresponsive); a != nil {
		return WhyNot{
			Code:    ci.WaitUnanswered,
			Message: fmt.Sprintf("agent %s is connected, but does not respond to the assignment: check its log, and restart it", a.Name),
			Detail:  s.share(unresponsive) + " do not answer",
		}
	}
	if a := s.example(refusingWork); a != nil {
		return WhyNot{Code: ci.WaitRefused, Message: fmt.Sprintf("agent %s refuses work: %s", a.Name, a.Refuses), Detail: s.share(refusingWork) + " refuse"}
	}
	if a := s.example(unhealthyHost); a != nil {
		return WhyNot{Code: ci.WaitUnhealthy, Message: fmt.Sprintf("agent %s is unhealthy: %s", a.Name, a.HealthCause()), Detail: s.share(unhealthyHost) + " are unhealthy"}
	}
	h := s.hosts[unavailable][0]
	if h.barred != "" {
		return WhyNot{Code: ci.WaitDraining, Message: fmt.Sprintf("agent %s takes no steps: %s", h.Agent.Name, h.barred)}
	}
	return WhyNot{Code: ci.WaitDraining, Message: "every matching agent is draining or silent", Detail: describeUnavailable(s.example(unavailable))}
}

func (s survey) share(o obstacle) string {
	return fmt.Sprintf("%d of %d matching agents", s.count(o), s.count(unresponsive, refusingWork, unhealthyHost, unavailable))
}

// explainUnsuitable explains a step that no host can run.
func (s survey) explainUnsuitable() WhyNot {
	n := s.need
	var denial WhyNot
	for _, h := range s.hosts[notAllowed] {
		if denial.Code != ci.WaitUpgrade { // prefer to suggest an upgrade, which is the simpler remedy
			denial, _ = h.explainNotAllowed(n)
		}
	}
	engineless := s.lostEngine()
	switch {
	case engineless != nil:
		return WhyNot{
			Code: ci.WaitNoAgent, Detail: n.describe(),
			Message: fmt.Sprintf("no agent can run it: agent %s: it offers no containers; its Docker engine is unavailable: %s", engineless.Name, engineless.Tags[ci.TagDockerEngine]),
		}
	case denial.Code != "":
		return denial
	case s.count(otherTenant) > 0: // another tenant's agents are counted, never named
		return WhyNot{
			Code: ci.WaitPool, Message: fmt.Sprintf("no agent that fits serves tenant %s", n.Tenant),
			Detail: fmt.Sprintf("%d in other tenants' pools; none of them may run it", s.count(otherTenant)),
		}
	case s.count(mismatched) > 0:
		h := s.hosts[mismatched][0]
		return WhyNot{Code: ci.WaitNoAgent, Message: fmt.Sprintf("no agent can run it: agent %s: %s", h.Agent.Name, h.mismatch(n, fmt.Sprintf)), Detail: n.describe()}
	case n.Environment != "":
		return WhyNot{
			Code: ci.WaitNoAgent, Message: fmt.Sprintf("environment %s has no host for tenant %s", n.Environment, n.Tenant),
			Detail: fmt.Sprintf("join an agent to one of the pools that `slipway env show %s` lists", n.Environment),
		}
	}
	return WhyNot{Code: ci.WaitNoAgent, Message: "no agent has joined the fleet", Detail: n.describe()}
}

// lostEngine returns an agent that would match the step if its Docker engine worked, or nil.
func (s survey) lostEngine() *ci.Agent {
	for _, h := range s.hosts[mismatched] {
		if h.Agent.Tags[ci.TagDockerEngine] == "" {
			continue
		}
		repaired := *h
		repaired.Agent = new(*h.Agent)
		repaired.Agent.Executors = append(slices.Clone(h.Agent.Executors), ci.ExecutorDocker)
		if repaired.mismatch(s.need, skipFormat) == "" {
			return h.Agent
		}
	}
	return nil
}

// describeUnavailable describes the status of a draining, silent or stopping agent.
func describeUnavailable(a *ci.Agent) string {
	text := fmt.Sprintf("agent %s is %s", a.Name, a.Status())
	if a.Stopping {
		text = fmt.Sprintf("agent %s is %s", a.Name, ci.AgentStopped)
	}
	if d := a.Drain; d != nil {
		text += ", by " + d.By.Name
		if d.Note != "" {
			text += ": " + d.Note
		}
	}
	return text
}

func describeFull(agents int) string {
	if agents == 1 {
		return "the only matching agent is full"
	}
	return fmt.Sprintf("all %d matching agents are full", agents)
}

// describe lists the step's requirements for display to users.
func (n Need) describe() string {
	text := fmt.Sprintf("wants queue %s, executor %s", n.Queue, n.Executor)
	if n.anyQueue() {
		text = "wants executor " + n.Executor
	}
	if n.Environment != "" {
		text += ", a host of environment " + n.Environment
	}
	for _, k := range slices.Sorted(maps.Keys(n.Tags)) {
		text += fmt.Sprintf(", %s=%s", k, n.Tags[k])
	}
	return text
}

// explainNotAllowed explains why an agent that otherwise matches may not run the step.
func (h *Host) explainNotAllowed(n *Need) (WhyNot, bool) {
	if e := h.excludedBy(n); e != nil {
		return explainExcluded(e, h.Pool.Name), true
	}
	hint := ""
	if n.Docker && n.Executor == ci.ExecutorDocker {
		hint = "; " + ci.PrivateEngineHint
	}
	problem := h.Agent.Tags[ci.TagPrivateEngines]
	switch c := h.missingCapability(n); {
	case n.Host && n.Untrusted:
		return WhyNot{Code: ci.WaitHostAccess, Message: "the step needs host access, which pull requests from forks never have" + hint}, true
	case n.Host && h.restricts(n):
		return WhyNot{
			Code:    ci.WaitHostAccess,
			Message: fmt.Sprintf("the step needs host access, which tenant %s has only in its own pools", n.Tenant) + hint,
			Detail:  fmt.Sprintf("join an agent to a pool of the tenant, or ask an administrator to run `slipway tenant grant %s host_access`", n.Tenant),
		}, true
	case c == ci.CapPrivateEngine && problem != "":
		return h.explainNoFallback(n, noPrivateEngine(h.Agent.Name, problem)), true
	case c != "":
		return WhyNot{
			Code: ci.WaitUpgrade, Message: fmt.Sprintf("no matching agent supports %s: upgrade the agents with `slipway agent upgrade`", c),
			Detail: fmt.Sprintf("agent %s runs slipway %s", h.Agent.Name, h.Agent.Version),
		}, true
	}
	return WhyNot{}, false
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
