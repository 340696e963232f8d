package scheduler

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// explain says for people why no agent takes the step.
func (f *Fleet) explain(need Need) WhyNot {
	n := &need
	var ready, away, full, mute, elsewhere int
	var nearest, kept string
	var idle, refusing, silent *ci.Agent // an example of each
	var barred WhyNot
	slots, cpu, memory := 0, int64(0), int64(0)
	for _, h := range f.hosts {
		if n.Environment != "" && !h.hosts(n.Environment) {
			continue
		}
		if !h.Pool.Serves(n.Tenant) {
			// Another tenant's agents are counted, never named.
			if h.misses(n, quietly) == "" {
				elsewhere++
			}
			continue
		}
		if h.misses(n, quietly) != "" {
			if h.Agent.State != ci.AgentGone && nearest == "" {
				nearest = fmt.Sprintf("agent %s: %s", h.Agent.Name, h.misses(n, fmt.Sprintf))
			}
			continue
		}
		if why, is := h.barred(n); is {
			if barred.Code != ci.WaitUpgrade { // an upgrade is the nearer remedy
				barred = why
			}
			continue
		}
		if h.Agent.State != ci.AgentReady {
			away++
			idle = h.Agent
			continue
		}
		if h.Agent.Refuses != "" {
			full++
			refusing = h.Agent
			continue
		}
		if f.passed(n, h) {
			mute++
			silent = h.Agent
			continue
		}
		ready++
		switch h.Kept {
		case "":
		case n.Attempt:
			kept = fmt.Sprintf("; agent %s accepts no other steps until it has capacity for this one", h.Agent.Name)
		default:
			continue
		}
		slots, cpu, memory = max(slots, h.Slots), max(cpu, h.Free.MilliCPU), max(memory, h.Free.Memory)
	}
	switch {
	case ready > 0:
		return WhyNot{
			Code:    ci.WaitAgentsFull,
			Message: crowded(ready),
			Detail: fmt.Sprintf("needs %.1f cores and %d MiB; free at best: %d slots, %.1f cores, %d MiB",
				float64(n.Resources.MilliCPU)/1000, n.Resources.Memory>>20, slots, float64(max(cpu, 0))/1000, max(memory, 0)>>20) + kept,
		}
	case mute > 0:
		silence := fmt.Sprintf("agent %s is connected, but does not respond to the assignment: check its log, and restart it", silent.Name)
		return WhyNot{Code: ci.WaitUnanswered, Message: silence, Detail: fmt.Sprintf("%d of %d matching agents do not answer", mute, mute+full+away)}
	case full > 0:
		refusal := fmt.Sprintf("agent %s refuses work: %s", refusing.Name, refusing.Refuses)
		return WhyNot{Code: ci.WaitRefused, Message: refusal, Detail: fmt.Sprintf("%d of %d matching agents refuse", full, full+away)}
	case away > 0:
		return WhyNot{Code: ci.WaitDraining, Message: "every matching agent is draining or silent", Detail: resting(idle)}
	case barred.Code != "":
		return barred
	case elsewhere > 0:
		return WhyNot{
			Code: ci.WaitPool, Message: fmt.Sprintf("no agent that fits serves tenant %s", n.Tenant),
			Detail: fmt.Sprintf("%d in other tenants' pools; none of them may run it", elsewhere),
		}
	case nearest != "":
		return WhyNot{Code: ci.WaitNoAgent, Message: "no agent can run it: " + nearest, Detail: n.wish()}
	case n.Environment != "":
		return WhyNot{
			Code: ci.WaitNoAgent, Message: fmt.Sprintf("environment %s has no host for tenant %s", n.Environment, n.Tenant),
			Detail: fmt.Sprintf("join an agent to one of the pools that `slipway env show %s` lists", n.Environment),
		}
	}
	return WhyNot{Code: ci.WaitNoAgent, Message: "no agent has joined the fleet", Detail: n.wish()}
}

// resting says why an agent that could run the step gets none.
func resting(a *ci.Agent) string {
	text := fmt.Sprintf("agent %s is %s", a.Name, a.State)
	if d := a.Drain; d != nil {
		text += ", by " + d.By.Name
		if d.Note != "" {
			text += ": " + d.Note
		}
	}
	return text
}

func crowded(agents int) string {
	if agents == 1 {
		return "the only matching agent is full"
	}
	return fmt.Sprintf("all %d matching agents are full", agents)
}

// wish says in words what the step asks for.
func (n Need) wish() string {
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

// barred explains why an agent that otherwise matches may not run the step.
func (h *Host) barred(n *Need) (WhyNot, bool) {
	if e := h.excludedBy(n); e != nil {
		return excluded(e, h.Pool.Name), true
	}
	hint := ""
	if n.Docker && n.Executor == ci.ExecutorDocker {
		hint = "; " + ci.PrivateEngineHint
	}
	problem := h.Agent.Tags[ci.TagPrivateEngines]
	switch c := h.lacks(n); {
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
