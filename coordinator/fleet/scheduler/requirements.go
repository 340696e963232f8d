package scheduler

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/platform"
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
	holders   holders

	arch          string // set by Fleet.setArch
	preferredArch string
	lane          laneKey // zero outside the planner
}

// needOf returns the requirements of a step's queued attempt.
func needOf(r *ci.Run, def, rendered *ci.Step, a *ci.Attempt) Need {
	n := Need{
		Tenant: r.Tenant, Executor: rendered.Executor, Queue: rendered.Queue, Tags: rendered.Tags,
		Docker: def.Docker.Reaches() || def.Docker == ci.DockerPrivate, Build: def.Build != nil, Resources: a.Resources,
		Requires: rendered.Requires(), Host: rendered.NeedsHost(), Untrusted: r.Trust == ci.TrustUntrusted,
		Fallback: def.EngineFallback(),
	}
	if a.Target != nil {
		n.Environment = a.Target.Environment
	}
	return n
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
	if n.arch != "" {
		text += ", on " + n.arch
	}
	return text
}

// matchRules refuse a host that lacks something that the step asks for.
var matchRules = []rule{goneRule{}, executorRule{}, environmentRule{}, queueRule{}, tagRule{}, sizeRule{}, archRule{}}

// mismatch is the explanation of a match rule. The text follows the name of an agent or a scaling group.
func mismatch(format string, args ...any) WhyNot {
	return WhyNot{Code: ci.WaitNoAgent, Message: fmt.Sprintf(format, args...)}
}

// goneRule refuses an agent that has left the cluster.
type goneRule struct{ keyless }

func (goneRule) refuses(_ *Fleet, _ *Need, h *Host) bool { return h.Agent.State == ci.AgentGone }

func (goneRule) explain(*survey, *Host) WhyNot { return mismatch("it is gone") }

// executorRule requires the step's executor, and Docker for a Docker socket.
type executorRule struct{}

func (executorRule) key(n *Need) string { return n.Executor + " " + strconv.FormatBool(n.Docker) }

func (executorRule) refuses(_ *Fleet, n *Need, h *Host) bool {
	lacksSocket := n.Docker && !h.Agent.Has(ci.ExecutorDocker)
	return lacksSocket || !h.Agent.Has(n.Executor)
}

func (executorRule) explain(s *survey, h *Host) WhyNot {
	switch {
	case h.Agent.Has(s.need.Executor):
		return mismatch("it does not offer the executor docker, which the step's Docker socket needs")
	case s.need.Executor == ci.ExecutorDocker:
		return mismatch("it offers no containers; its Docker engine is unavailable, or its configuration disables them")
	default:
		return mismatch("it has no executor %s", s.need.Executor)
	}
}

// environmentRule requires a host of the step's environment with a running proxy.
type environmentRule struct{}

func (environmentRule) key(n *Need) string { return n.Environment }

func (environmentRule) refuses(_ *Fleet, n *Need, h *Host) bool {
	if n.Environment == "" {
		return false
	}
	return !h.proxy || !h.hosts(n.Environment)
}

func (environmentRule) explain(s *survey, h *Host) WhyNot {
	if !h.hosts(s.need.Environment) {
		return mismatch("it is not a host of environment %s", s.need.Environment)
	}
	return mismatch("its service proxy does not run; see the agent's log")
}

// queueRule requires an agent that serves the step's queue.
type queueRule struct{}

func (queueRule) key(n *Need) string { return n.Queue }

func (queueRule) refuses(_ *Fleet, n *Need, h *Host) bool {
	return !slices.Contains(h.Agent.Queues, n.Queue) && !n.anyQueue()
}

func (queueRule) explain(_ *survey, h *Host) WhyNot {
	return mismatch("it serves queue %s", strings.Join(h.Agent.Queues, ", "))
}

// tagRule requires each of the step's tags.
type tagRule struct{}

func (tagRule) key(n *Need) string { return fmt.Sprintf("%q", n.Tags) }

func (tagRule) refuses(_ *Fleet, n *Need, h *Host) bool {
	_, differs := firstDifference(n.Tags, h.Agent.Tags)
	return differs
}

func (tagRule) explain(s *survey, h *Host) WhyNot {
	tag, _ := firstDifference(s.need.Tags, h.Agent.Tags)
	return mismatch("its tag %s is %q, not %q", tag, h.Agent.Tags[tag], s.need.Tags[tag])
}

// firstDifference returns the smallest key of want that is missing from has or has another value there.
func firstDifference(want, has map[string]string) (first string, differs bool) {
	for k, value := range want {
		if !platform.MatchesTag(has, k, value) && (!differs || k < first) {
			first, differs = k, true
		}
	}
	return first, differs
}

// sizeRule requires a host that is large enough when it is empty.
type sizeRule struct{}

func (sizeRule) key(n *Need) string {
	return fmt.Sprint(n.Resources.MilliCPU, n.Resources.Memory, n.Resources.Disk)
}

func (sizeRule) refuses(_ *Fleet, n *Need, h *Host) bool {
	has := &h.Agent.Capacity
	lacksDisk := has.Disk > 0 && n.Resources.Disk > has.Disk
	return n.Resources.MilliCPU > has.MilliCPU || n.Resources.Memory > has.Memory || lacksDisk
}

func (sizeRule) explain(s *survey, h *Host) WhyNot {
	has := h.Agent.Capacity
	wants := s.need.Resources
	switch {
	case wants.MilliCPU > has.MilliCPU:
		return mismatch("it has %.1f cores, the step wants %.1f", float64(has.MilliCPU)/1000, float64(wants.MilliCPU)/1000)
	case wants.Memory > has.Memory:
		return mismatch("it has %d MiB of memory, the step wants %d MiB", has.Memory>>20, wants.Memory>>20)
	default:
		return mismatch("it has %d MiB of disk, the step wants %d MiB", has.Disk>>20, wants.Disk>>20)
	}
}

// A quota's default request can change while a step waits.
func (sizeRule) unchanged(last, next *request) bool { return last.Resources == next.Resources }
