// Package scheduler assigns waiting steps to agents, and explains why a step is still waiting.
package scheduler

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Need holds a step's placement requirements and preferences.
type Need struct {
	Attempt   ci.AttemptID
	Tenant    ci.TenantID
	Executor  string
	Docker    bool // the host's engine, whatever the executor
	Queue     string
	Tags      map[string]string
	Resources ci.Resources
	Avoid     []ci.AgentID // preferably not one of these, least of all the last
	Warm      ci.AgentID   // preferably this one, which ran the step last
	Passes    []Pass

	Cached map[ci.AgentID]int // how much of the step's caches each agent has; it ranks above Warm

	Requires  []ci.Capability
	Host      bool // the step runs on the host or reaches its engine
	Untrusted bool // the run has no host access in any pool
	// Restricted means that the tenant has host access only in its own pools. It can change while the step
	// waits.
	Restricted bool
	// Build marks a build step, which needs a private engine or host access.
	Build bool
	// Fallback is the step's ci.Step.EngineFallback. Build implies ci.CapBuild.
	Fallback ci.Capability
	// Environment is set for a step that runs in one.
	Environment string

	failed    failures
	exclusion exclusion   // set by Fleet.setExclusion
	exclusive []cacheName // its exclusive caches
	commit    string      // see commitOf
}

func (n *Need) fallback() ci.Capability {
	if n.Build {
		return ci.CapBuild
	}
	return n.Fallback
}

// class returns a key that is equal for needs with the same requirements. It ignores preferences.
func (n Need) class() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s|%v|%s|%d|%d|%d", n.Executor, n.Docker, n.Queue, n.Resources.MilliCPU, n.Resources.Memory, n.Resources.Disk)
	fmt.Fprintf(&b, "|%v|%v|%v|%v|%s", n.Requires, n.Host, n.fallback(), n.Untrusted, n.Environment)
	for _, k := range slices.Sorted(maps.Keys(n.Tags)) {
		fmt.Fprintf(&b, "|%q=%q", k, n.Tags[k])
	}
	for _, p := range n.Passes {
		fmt.Fprintf(&b, "|not %s until %d", p.Agent, p.Until)
	}
	if len(n.failed.agents) > 0 || len(n.failed.platforms) > 0 {
		fmt.Fprintf(&b, "|failed %v", n.failed)
	}
	for _, cache := range n.exclusive {
		fmt.Fprintf(&b, "|holds %#v", cache)
	}
	return b.String()
}

// WhyNot explains a refusal.
type WhyNot struct {
	Code    ci.WaitCode
	Message string
	Detail  string
}

// Place chooses an agent for a step and subtracts the step from the agent's free capacity. It returns false
// if no agent can take the step. In order of priority, it prefers an agent that:
//   - is reachable
//   - is not in n.Avoid, or else is early in it
//   - runs no step that may hold this step's exclusive caches
//   - has private engines, for a build or an Actions job
//   - has the step's caches and engine
//   - lets scaled hosts become idle; see comparePacking
//   - ran the step last
//   - has the most free slots, then the most free memory
func Place(n Need, f *Fleet) (agent ci.AgentID, ok bool) {
	f.setExclusion(&n)
	return f.place(&n, f.hosts)
}

// place is Place among some of the fleet's hosts.
func (f *Fleet) place(n *Need, candidates []*Host) (agent ci.AgentID, ok bool) {
	var best *Host
	for _, h := range candidates {
		// The cheapest checks come first.
		if !h.fits(n) {
			continue
		}
		if !h.reached && f.reachable != nil {
			h.reached = f.reachable(h.Agent.ID)
		}
		if (best == nil || f.better(n, h, best)) && f.obstacle(n, h) == noObstacle {
			best = h
		}
	}
	if best == nil {
		return "", false
	}
	best.Free = best.Free.Sub(n.Resources)
	best.Slots--
	f.charged = append(f.charged, best.Agent.ID)
	return best.Agent.ID, true
}

func (f *Fleet) better(n *Need, a, b *Host) bool {
	if a.reached != b.reached {
		return a.reached
	}
	avoidance := slices.Index(n.Avoid, a.Agent.ID) - slices.Index(n.Avoid, b.Agent.ID)
	if avoidance != 0 {
		return avoidance < 0
	}
	if len(n.exclusive) > 0 && f.locks.mayBlock(n, a.Agent.ID) != f.locks.mayBlock(n, b.Agent.ID) {
		return f.locks.mayBlock(n, b.Agent.ID)
	}
	if n.fallback() != "" && a.privateEngines() != b.privateEngines() {
		return a.privateEngines()
	}
	if x, y := n.Cached[a.Agent.ID], n.Cached[b.Agent.ID]; x != y {
		return x > y
	}
	order := comparePacking(a, b)
	if order != 0 {
		return order < 0
	}
	if x, y := a.Agent.ID == n.Warm, b.Agent.ID == n.Warm; x != y {
		return x
	}
	if a.Slots != b.Slots {
		return a.Slots > b.Slots
	}
	return a.Free.Memory > b.Free.Memory
}

// restricts reports whether the step would have no host access on this agent.
func (h *Host) restricts(n *Need) bool {
	return n.Untrusted || n.Restricted && h.Pool.Tenant != n.Tenant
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

// mismatch returns the reason why the agent can never run the step, or "" if it matches. Callers that do not
// need the text pass skipFormat to avoid the cost of formatting.
func (h *Host) mismatch(n *Need, sprintf func(format string, args ...any) string) string {
	a := h.Agent
	switch {
	case a.State == ci.AgentGone:
		return sprintf("it is gone")
	case !a.Has(n.Executor) && n.Executor == ci.ExecutorDocker:
		return sprintf("it offers no containers; its Docker engine is unavailable, or its configuration disables them")
	case !a.Has(n.Executor):
		return sprintf("it has no executor %s", n.Executor)
	case n.Docker && !a.Has(ci.ExecutorDocker):
		return sprintf("it does not offer the executor docker, which the step's Docker socket needs")
	case n.Environment != "" && !h.hosts(n.Environment):
		return sprintf("it is not a host of environment %s", n.Environment)
	case n.Environment != "" && !h.proxy && slices.Contains(a.Capabilities, ci.CapRunsIn):
		return sprintf("its service proxy does not run; see the agent's log")
	case !slices.Contains(a.Queues, n.Queue) && !n.anyQueue():
		return sprintf("it serves queue %s", strings.Join(a.Queues, ", "))
	}
	if k, differs := firstDifference(n.Tags, a.Tags); differs {
		return sprintf("its tag %s is %q, not %q", k, a.Tags[k], n.Tags[k])
	}
	c := a.Capacity
	switch r := n.Resources; {
	case r.MilliCPU > c.MilliCPU:
		return sprintf("it has %.1f cores, the step wants %.1f", float64(c.MilliCPU)/1000, float64(r.MilliCPU)/1000)
	case r.Memory > c.Memory:
		return sprintf("it has %d MiB of memory, the step wants %d MiB", c.Memory>>20, r.Memory>>20)
	case r.Disk > c.Disk && c.Disk > 0:
		return sprintf("it has %d MiB of disk, the step wants %d MiB", c.Disk>>20, r.Disk>>20)
	}
	return ""
}

// firstDifference returns the smallest key of want that is missing from has or has another value there.
func firstDifference(want, has map[string]string) (first string, differs bool) {
	for k, value := range want {
		if got, ok := has[k]; (!ok || got != value) && (!differs || k < first) {
			first, differs = k, true
		}
	}
	return first, differs
}

// skipFormat is a formatter for mismatch that returns a non-empty placeholder.
func skipFormat(string, ...any) string { return "something" }

// fits reports whether the agent has enough free capacity for the step.
func (h *Host) fits(n *Need) bool {
	r := n.Resources
	return h.Slots > 0 && r.MilliCPU <= max(h.Free.MilliCPU, 0) && r.Memory <= max(h.Free.Memory, 0) &&
		(r.Disk <= max(h.Free.Disk, 0) || h.Agent.Capacity.Disk == 0)
}
