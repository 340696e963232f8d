// Package scheduler decides which agent takes a waiting step, and says why one
// waits.
package scheduler

import (
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Need is what a step asks of an agent.
type Need struct {
	Attempt   ci.AttemptID
	Tenant    ci.TenantID
	Executor  string
	Docker    bool // the host's engine, whatever the executor
	Queue     string
	Tags      map[string]string
	Resources ci.Resources
	Avoid     []ci.AgentID // preferably not one of these
	Warm      ci.AgentID   // preferably this one, which ran the step last
	Passes    []Pass

	Cached map[ci.AgentID]int // how much of the step's caches each agent has; it ranks above Warm

	Requires  []ci.Capability
	Host      bool // the step runs on the host or reaches its engine
	Untrusted bool // the run has no host access in any pool
	// Restricted says that the tenant has host access in its own pools only. It
	// can change while the step waits.
	Restricted bool
	// Environment is set for a step that runs in one.
	Environment string
}

// class names the needs that are alike to Place but for their preferences.
func (n Need) class() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s|%v|%s|%d|%d|%d", n.Executor, n.Docker, n.Queue, n.Resources.MilliCPU, n.Resources.Memory, n.Resources.Disk)
	fmt.Fprintf(&b, "|%v|%v|%v|%s", n.Requires, n.Host, n.Untrusted, n.Environment)
	for _, k := range slices.Sorted(maps.Keys(n.Tags)) {
		fmt.Fprintf(&b, "|%q=%q", k, n.Tags[k])
	}
	for _, p := range n.Passes {
		fmt.Fprintf(&b, "|not %s until %d", p.Agent, p.Until)
	}
	return b.String()
}

// Host is an agent and what of it is free.
type Host struct {
	Agent *ci.Agent
	Pool  ci.Pool // whose steps it runs
	Free  ci.Resources
	Slots int
	Kept  ci.AttemptID // takes no other until this one fits; empty for none

	hosting *hosting // nil if its pool is in no environment
	proxy   bool     // it has reported its proxy
}

// Fleet is the agents as one pass sees them; places it gives are taken off.
type Fleet struct {
	hosts []*Host // by id, so that equal inputs give equal places
	now   ci.ClusterTime
	next  ci.ClusterTime // when some agent may be asked that may not now; 0 is never
}

// wake asks for another pass at t.
func (f *Fleet) wake(t ci.ClusterTime) {
	if f.next == 0 || t < f.next {
		f.next = t
	}
}

// NewFleet reads the agents and what they carry.
func NewFleet(v *state.View, now ci.ClusterTime) *Fleet {
	f := &Fleet{now: now}
	hosted := hostingByPool(v)
	for _, a := range v.Agents() {
		load := v.Load(a.ID)
		h := &Host{Agent: a, Free: a.Capacity.Sub(load.Resources), Slots: a.Slots - load.Slots, proxy: v.Host(a.ID) != nil}
		if p := v.Pool(a.Pool); p != nil { // an agent of no pool runs nobody's steps
			h.Pool, h.hosting = *p, hosted[p.Name]
		}
		f.hosts = append(f.hosts, h)
	}
	return f
}

// WhyNot explains a refusal.
type WhyNot struct {
	Code    ci.WaitCode
	Message string
	Detail  string
}

// Place returns the agent that takes a step with this need; false when none does.
// Of those that can, it prefers one not to be avoided, then one with the step's caches,
// then the warm one, then the one with the most free slots and memory.
func Place(n Need, f *Fleet) (agent ci.AgentID, ok bool) {
	var best *Host
	for _, h := range f.hosts {
		if !h.fits(n) || !h.matches(n) || !f.open(n, h) { // what costs least comes first
			continue
		}
		if best == nil || better(n, h, best) {
			best = h
		}
	}
	if best == nil {
		return "", false
	}
	best.Free = best.Free.Sub(n.Resources)
	best.Slots--
	return best.Agent.ID, true
}

// could reports whether any agent could ever run the step, were it empty.
func (f *Fleet) could(n Need) bool {
	return slices.ContainsFunc(f.hosts, func(h *Host) bool { return h.matches(n) })
}

// print is a number that changes with who is there, and with what they could ever run: but
// for the executors that changes with an agent's session alone.
func (f *Fleet) print() (sum uint64) {
	for _, h := range f.hosts {
		if h.Agent.State == ci.AgentGone {
			continue
		}
		var m maphash.Hash
		m.SetSeed(printSeed)
		_, _ = m.WriteString(string(h.Agent.ID)) // never fails
		_ = m.WriteByte(0)
		_, _ = m.WriteString(strconv.FormatUint(h.Agent.Incarnation, 10))
		for _, e := range h.Agent.Executors {
			_ = m.WriteByte(0)
			_, _ = m.WriteString(e)
		}
		for _, c := range h.Agent.Capabilities {
			_, _ = m.WriteString("+" + string(c))
		}
		sum += m.Sum64()
	}
	return sum
}

var printSeed = maphash.MakeSeed()

// open reports whether the agent takes the step once there is room.
func (f *Fleet) open(n Need, h *Host) bool {
	return h.Agent.State == ci.AgentReady && h.Agent.Refuses == "" && (h.Kept == "" || h.Kept == n.Attempt) && !f.passed(n, h)
}

func better(n Need, a, b *Host) bool {
	if x, y := slices.Contains(n.Avoid, a.Agent.ID), slices.Contains(n.Avoid, b.Agent.ID); x != y {
		return y
	}
	if x, y := n.Cached[a.Agent.ID], n.Cached[b.Agent.ID]; x != y {
		return x > y
	}
	if x, y := a.Agent.ID == n.Warm, b.Agent.ID == n.Warm; x != y {
		return x
	}
	if a.Slots != b.Slots {
		return a.Slots > b.Slots
	}
	return a.Free.Memory > b.Free.Memory
}

// matches reports whether the agent could ever run the step, were it empty.
func (h *Host) matches(n Need) bool {
	return h.Pool.Serves(n.Tenant) && h.misses(n, quietly) == "" && !(n.Host && h.restricts(n)) && h.lacks(n) == "" && h.excludedBy(n) == nil
}

// restricts reports whether the step would have no host access on this agent.
func (h *Host) restricts(n Need) bool {
	return n.Untrusted || n.Restricted && h.Pool.Tenant != n.Tenant
}

// lacks returns a capability that the step requires and the agent has not
// declared, or "".
func (h *Host) lacks(n Need) ci.Capability {
	for _, c := range n.Requires {
		if !slices.Contains(h.Agent.Capabilities, c) {
			return c
		}
	}
	if h.restricts(n) && !slices.Contains(h.Agent.Capabilities, ci.CapRestricted) {
		return ci.CapRestricted
	}
	return ""
}

// barred explains why an agent that otherwise matches may not run the step.
func (h *Host) barred(n Need) (WhyNot, bool) {
	if e := h.excludedBy(n); e != nil {
		return excluded(e, h.Pool.Name), true
	}
	switch c := h.lacks(n); {
	case n.Host && n.Untrusted:
		return WhyNot{Code: ci.WaitHostAccess, Message: "the step needs host access, which pull requests from forks never have"}, true
	case n.Host && h.restricts(n):
		return WhyNot{
			Code: ci.WaitHostAccess, Message: fmt.Sprintf("the step needs host access, which tenant %s has only in its own pools", n.Tenant),
			Detail: fmt.Sprintf("join an agent to a pool of the tenant, or ask an administrator to run `slipway tenant grant %s host_access`", n.Tenant),
		}, true
	case c != "":
		return WhyNot{
			Code: ci.WaitUpgrade, Message: fmt.Sprintf("no matching agent supports %s: upgrade the agents with `slipway agent upgrade`", c),
			Detail: fmt.Sprintf("agent %s runs slipway %s", h.Agent.Name, h.Agent.Version),
		}, true
	}
	return WhyNot{}, false
}

// misses says what keeps the agent from ever running the step.
// Asked quietly, it only says that there is something: most answers nobody reads.
func (h *Host) misses(n Need, say func(format string, args ...any) string) string {
	a := h.Agent
	switch {
	case a.State == ci.AgentGone:
		return say("it is gone")
	case !a.Has(n.Executor) && n.Executor == ci.ExecutorDocker:
		return say("it offers no containers; its Docker engine is away, or its configuration leaves them out")
	case !a.Has(n.Executor):
		return say("it has no executor %s", n.Executor)
	case n.Docker && !a.Has(ci.ExecutorDocker):
		return say("it does not offer the executor docker, which the step's Docker socket needs")
	case n.Environment != "" && !h.hosts(n.Environment):
		return say("it is not a host of environment %s", n.Environment)
	case n.Environment != "" && !h.proxy && slices.Contains(a.Capabilities, ci.CapRunsIn):
		return say("its service proxy does not run; see the agent's log")
	case !slices.Contains(a.Queues, n.Queue) && !n.anyQueue():
		return say("it serves queue %s", strings.Join(a.Queues, ", "))
	}
	for _, k := range slices.Sorted(maps.Keys(n.Tags)) {
		if got, ok := a.Tags[k]; !ok || got != n.Tags[k] {
			return say("its tag %s is %q, not %q", k, got, n.Tags[k])
		}
	}
	c := a.Capacity
	switch r := n.Resources; {
	case r.MilliCPU > c.MilliCPU:
		return say("it has %.1f cores, the step wants %.1f", float64(c.MilliCPU)/1000, float64(r.MilliCPU)/1000)
	case r.Memory > c.Memory:
		return say("it has %d MiB of memory, the step wants %d", c.Memory>>20, r.Memory>>20)
	case r.Disk > c.Disk && c.Disk > 0:
		return say("it has %d MiB of disk, the step wants %d", c.Disk>>20, r.Disk>>20)
	}
	return ""
}

// quietly is for misses.
func quietly(string, ...any) string { return "something" }

// fits reports whether the agent has room now.
func (h *Host) fits(n Need) bool {
	r := n.Resources
	return h.Slots > 0 && r.MilliCPU <= max(h.Free.MilliCPU, 0) && r.Memory <= max(h.Free.Memory, 0) &&
		(r.Disk <= max(h.Free.Disk, 0) || h.Agent.Capacity.Disk == 0)
}

// explain says for people why no agent takes the step.
func (f *Fleet) explain(n Need) WhyNot {
	var ready, away, full, mute, elsewhere int
	var nearest, best, refusal, silence, kept string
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
		if miss := h.misses(n, fmt.Sprintf); miss != "" {
			if h.Agent.State != ci.AgentGone && nearest == "" {
				nearest = fmt.Sprintf("agent %s: %s", h.Agent.Name, miss)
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
			best = resting(h.Agent)
			continue
		}
		if h.Agent.Refuses != "" {
			full++
			refusal = fmt.Sprintf("agent %s refuses work: %s", h.Agent.Name, h.Agent.Refuses)
			continue
		}
		if f.passed(n, h) {
			mute++
			silence = fmt.Sprintf("agent %s is connected, and does not answer when it is given the step: look into its log, and restart it", h.Agent.Name)
			continue
		}
		ready++
		switch h.Kept {
		case "":
		case n.Attempt:
			kept = fmt.Sprintf("; agent %s takes no others until it has room for this one", h.Agent.Name)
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
		return WhyNot{Code: ci.WaitUnanswered, Message: silence, Detail: fmt.Sprintf("%d of %d matching agents do not answer", mute, mute+full+away)}
	case full > 0:
		return WhyNot{Code: ci.WaitRefused, Message: refusal, Detail: fmt.Sprintf("%d of %d matching agents refuse", full, full+away)}
	case away > 0:
		return WhyNot{Code: ci.WaitDraining, Message: "every matching agent is draining or silent", Detail: best}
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
