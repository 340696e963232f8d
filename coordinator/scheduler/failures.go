package scheduler

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/internal/fleet/hostfault"
	"github.com/slipway-ci/slipway/shared/ci"
)

// A broken host always has free slots, so a mere preference would return every retry to it. A step
// that a host has failed therefore waits for another host, provided that there is one.

const (
	// secondChanceAfter is how long a step waits for other hosts before one that has failed it may try
	// once more. The fault may have been brief, and the other hosts may be busy for hours.
	secondChanceAfter = 5 * time.Minute
	// platformMemory is how long an image is known not to run on a platform. Its tag can move.
	platformMemory = time.Hour
)

// failures is where a step has failed in ways that another host might not.
type failures struct {
	agents    []ci.AgentID   // sorted
	platforms []string       // on which its image does not run; sorted
	until     ci.ClusterTime // when agents get their second chance; 0 is never
}

// shunning is which hosts a step keeps away from.
type shunning int

const (
	shunNone   shunning = iota
	shunFailed          // the hosts in its failures
	// shunDoubted adds the hosts whose latest result with any step is such a failure. Otherwise a
	// step would use up its attempts on the idle hosts of a broken zone.
	shunDoubted
)

// narrow makes the step shun as many hosts as leaves it one to wait for.
func (f *Fleet) narrow(n *Need) {
	n.shunning = shunNone
	if len(n.failed.agents) == 0 && len(n.failed.platforms) == 0 {
		return
	}
	if n.failed.until > f.now {
		f.wake(n.failed.until)
	}
	for _, h := range f.hosts {
		// Hosted services can leave too little capacity even on a host without steps.
		neverFits := h.Slots >= h.Agent.Slots && !h.fits(n)
		if neverFits || f.hasFailed(n, h) || f.availability(n, h) != noObstacle {
			continue
		}
		n.shunning = shunFailed
		if len(n.failed.agents) < 2 {
			return
		}
		if !f.results.doubted(h.Agent.ID) {
			n.shunning = shunDoubted
			return
		}
	}
}

func (f *Fleet) shuns(n *Need, h *Host) bool {
	switch n.shunning {
	case shunFailed:
		return f.hasFailed(n, h)
	case shunDoubted:
		return f.hasFailed(n, h) || f.results.doubted(h.Agent.ID)
	default:
		return false
	}
}

func (f *Fleet) hasFailed(n *Need, h *Host) bool {
	if len(n.failed.platforms) > 0 && slices.Contains(n.failed.platforms, platformOf(h.Agent)) {
		return true
	}
	return !n.failed.forgiven(f.now) && slices.Contains(n.failed.agents, h.Agent.ID)
}

func (x failures) forgiven(now ci.ClusterTime) bool { return x.until > 0 && now >= x.until }

func platformOf(a *ci.Agent) string { return a.Tags["os"] + "/" + a.Tags["arch"] }

// learnFailures returns the failures of a step whose last attempt is queued, and when the step
// began to wait: a host's fault does not cost the step its place in the queue.
func (t *term) learnFailures(v *state.View, s *ci.StepRun, image imageName) (failed failures, since ci.ClusterTime) {
	next := s.Last()
	repeated := false
	for _, a := range s.Attempts {
		if a.Generation != s.Generation {
			continue
		}
		if since == 0 {
			since = a.QueuedSince
		}
		if a == next {
			break
		}
		if !hostfault.Movable(a) {
			since = 0
		}
		if !hostfault.Possible(a) {
			continue
		}
		repeated = repeated || slices.Contains(failed.agents, a.Agent)
		failed.agents = append(failed.agents, a.Agent)
		t.learnFailure(v, a, image)
	}
	slices.Sort(failed.agents)
	failed.agents = slices.Compact(failed.agents)
	failed.platforms = t.platforms.wrongFor(image, next.QueuedSince)
	if len(failed.agents) > 0 && !repeated {
		// Whole minutes, so that steps share lanes.
		due := time.Duration(next.QueuedSince.Add(secondChanceAfter + time.Minute))
		failed.until = ci.ClusterTime(due.Truncate(time.Minute))
	}
	return failed, since
}

func (t *term) learnFailure(v *state.View, a *ci.Attempt, image imageName) {
	if hostfault.Likely(a) {
		t.learnResult(a, false)
	}
	agent := v.Agent(a.Agent)
	if a.Reason == ci.ReasonImagePlatform && agent != nil {
		t.platforms.add(image, platformOf(agent), a.AssignedAt)
	}
}

func (t *term) learnResult(a *ci.Attempt, started bool) {
	was := t.results.doubted(a.Agent)
	t.results.add(a, started)
	if was != t.results.doubted(a.Agent) {
		t.fleet.improve(a.Agent)
	}
}

// resultIndex has the result of each host's latest attempt that either started or failed by a likely fault of the host.
type resultIndex map[ci.AgentID]result

type result struct {
	fence   uint64
	started bool
}

func (x resultIndex) add(a *ci.Attempt, started bool) {
	old := x[a.Agent]
	if a.Fence < old.fence || (a.Fence == old.fence && started) {
		return
	}
	if len(x) >= maxWarm {
		clear(x)
	}
	x[a.Agent] = result{fence: a.Fence, started: started}
}

func (x resultIndex) doubted(id ci.AgentID) bool {
	r, known := x[id]
	return known && !r.started
}

// imageName identifies an image as far as a coordinator can.
type imageName struct {
	tenant ci.TenantID
	image  string
}

// platformIndex has the platforms on which hosts could not run an image, and when that was.
type platformIndex map[imageName]map[string]ci.ClusterTime

func (x platformIndex) add(image imageName, platform string, at ci.ClusterTime) {
	if len(x) >= maxWarm {
		clear(x)
	}
	if x[image] == nil {
		x[image] = map[string]ci.ClusterTime{}
	}
	x[image][platform] = max(x[image][platform], at)
}

func (x platformIndex) wrongFor(image imageName, now ci.ClusterTime) (platforms []string) {
	for platform, at := range x[image] {
		if now.Sub(at) < platformMemory {
			platforms = append(platforms, platform)
		}
	}
	slices.Sort(platforms)
	return platforms
}

// imageOf names the images of a rendered step. Any of them may be the one for another platform.
func imageOf(r *ci.Run, rendered *ci.Step) imageName {
	name := imageName{tenant: r.Tenant, image: rendered.Image}
	if rendered.Image == "" || len(rendered.Services) > 0 {
		name.image += " of " + r.Workflow.Name + "/" + rendered.ID
	}
	return name
}
