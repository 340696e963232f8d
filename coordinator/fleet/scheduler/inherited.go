package scheduler

import (
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/runs/inherit"
	"github.com/slipway-ci/slipway/coordinator/runs/workspaceplan"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/platform"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// holders are the agents that have the cache versions and images which a step inherits.
type holders struct {
	versions map[ci.AgentID]int // how many each has; nil if the step inherits none
	// only has an agent with a version or an image that cannot move, if there is one.
	only    ci.AgentID
	awaited awaited
	// images has the agent of each inherited image that the run has built. Another one needs CapRegistry.
	images []ci.AgentID
	// hasIndex means that a host without ci.CapImageIndexes could not push one of those images.
	hasIndex bool
	// arch is that of the last ancestor whose cache, artifacts or image can hold machine code, if there is one.
	arch string
}

func holdersOf(r *ci.Run, step *ci.Step, a *ci.Attempt) (h holders) {
	hasAncestors := len(step.Needs) > 0 || step.Finally || r.Debug != nil
	if !hasAncestors {
		return h
	}
	for _, input := range step.Inputs {
		h.arch = archOfStep(r, input.Step)
	}
	arch := step.Tags[ci.TagArch]
	if arch != "" && arch != ci.AnyArch {
		a = new(*a)
		a.Platform = "linux/" + arch
	}
	left := inherit.Of(r, step, a)
	if left == nil {
		return h
	}
	used := runimage.UsedBy(step, left.Images)
	if len(left.Caches)+len(used) == 0 {
		return h
	}
	h.versions = map[ci.AgentID]int{}
	h.awaited = awaitedBy(r, step)
	for _, image := range used {
		if image.Foreign != "" {
			continue
		}
		h.versions[image.Agent]++
		if !image.Result.Built() {
			continue
		}
		h.hasIndex = h.hasIndex || (step.PassesImages() && runimage.NeedsIndex(image.Result))
		h.arch = archOfStep(r, image.Step)
		if !slices.Contains(h.images, image.Agent) {
			h.images = append(h.images, image.Agent)
		}
		if image.Result.Immovable {
			h.only = image.Agent
		}
	}
	specs := step.AllCaches()
	for _, c := range left.Caches {
		for _, agent := range c.Agents {
			h.versions[agent]++
		}
		// Only an agent can resolve a key, but a wait is too costly for a cache that the step may not use.
		i := slices.IndexFunc(specs, func(spec ci.CacheSpec) bool { return spec.Path == c.Result.Path })
		if i < 0 {
			continue
		}
		if specs[i].OwnCopy() {
			h.arch = platform.ArchOf(c.Platform)
		}
		if c.Result.Immovable {
			h.only = c.Agents[0]
		}
	}
	return h
}

// addEarlierRun prefers the host that has what an incremental step has built in the earlier run.
func (h *holders) addEarlierRun(v *state.View, r *ci.Run, step *ci.Step) {
	if step.Workspace != ci.WorkspaceIncremental || r.EarlierRun == "" {
		return
	}
	earlier, _ := workspaceplan.Earlier(v, r, step.ID, r.Trust)
	if earlier == nil {
		return
	}
	if h.versions == nil {
		h.versions = map[ci.AgentID]int{}
	}
	h.versions[earlier.Files.Agents[0]]++
}

// archOfStep returns the architecture of a step's latest attempt. The ancestors of a debug run are in another run, and have none.
func archOfStep(r *ci.Run, id string) string {
	s := r.Step(id)
	if s == nil || s.Last() == nil {
		return ""
	}
	return platform.ArchOf(s.Last().HostPlatform())
}

// serves reports whether a host can give the step its versions.
func (h holders) serves(host *Host) bool {
	if h.only != "" {
		return h.only == host.Agent.ID
	}
	lacksImage := slices.ContainsFunc(h.images, func(holder ci.AgentID) bool { return holder != host.Agent.ID })
	if lacksImage && !slices.Contains(host.Agent.Capabilities, ci.CapRegistry) {
		return false
	}
	return !h.hasIndex || slices.Contains(host.Agent.Capabilities, ci.CapImageIndexes)
}

// rate ranks a host by the versions that it has.
func (h holders) rate(host *Host) int { return h.versions[host.Agent.ID] }

// holderRecheck is how soon a step stops waiting for a holder that has become unavailable.
const holderRecheck = 5 * time.Second

// holderRule keeps a step off the hosts that cannot get its versions, as long as one that can could take the step.
type holderRule struct{}

func (holderRule) key(n *Need) string {
	h := &n.holders
	if len(h.images) > 0 || h.awaited.step != "" {
		return fmt.Sprint("fetch ", h.only, h.images, h.hasIndex, h.awaited)
	}
	return string(h.only)
}

func (holderRule) refuses(f *Fleet, n *Need, h *Host) bool {
	if n.holders.serves(h) {
		return false
	}
	f.wakeAt(f.now.Add(holderRecheck))
	return slices.ContainsFunc(f.hosts, func(other *Host) bool { return n.holders.serves(other) && f.couldTake(n, other) })
}

func (holderRule) explain(s *survey, _ *Host) WhyNot {
	if s.need.holders.only == "" && s.need.holders.hasIndex {
		return WhyNot{
			Code:    ci.WaitCache,
			Message: "the free agents cannot hold all platforms and attestations of an image that an earlier step has left",
			Detail:  "it starts when an agent has capacity that uses the containerd image store and reaches the cluster's registry",
		}
	}
	if s.need.holders.only == "" {
		return WhyNot{
			Code:    ci.WaitCache,
			Message: "the free agents cannot fetch the image that an earlier step has left",
			Detail:  "it starts when an agent has capacity that reaches the cluster's registry",
		}
	}
	return WhyNot{
		Code:    ci.WaitCache,
		Message: "an earlier step has left a cache that is too large to move or an image that its host cannot upload, and that host is busy",
		Detail:  fmt.Sprintf("it starts when agent %s has capacity", s.need.holders.only),
	}
}

func (holderRule) unchanged(_, next *request) bool {
	return next.holders.only == "" && len(next.holders.images) == 0 && next.holders.awaited.step == ""
}
