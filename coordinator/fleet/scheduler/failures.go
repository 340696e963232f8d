package scheduler

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/hostfault"
)

// A broken host always has free slots, so a mere preference would return every retry to it. A step
// that a host has failed therefore waits for another host, provided that there is one.

const (
	// secondChanceAfter is how long a step waits for other hosts before one that has failed it may try
	// once more. The fault may have been brief, and the other hosts may be busy for hours.
	secondChanceAfter = 5 * time.Minute
	// platformFailureTTL is how long the scheduler remembers that an image does not run on a platform. The
	// record expires because the image's tag can move.
	platformFailureTTL = time.Hour
)

// failures records where a step has failed for reasons that may be specific to the host.
type failures struct {
	agents    []ci.AgentID   // sorted
	platforms []string       // on which its image does not run; sorted
	until     ci.ClusterTime // when agents get their second chance; 0 is never
}

// exclusion selects the hosts that a step must not be placed on after failures.
type exclusion int

const (
	excludeNone   exclusion = iota
	excludeFailed           // the hosts in its failures
	// excludeSuspect also excludes hosts whose latest attempt of any step failed by a likely host fault.
	// Otherwise a step would use up its attempts on the idle hosts of a broken zone.
	excludeSuspect
)

// resolve sets the parts of a need that depend on the whole fleet.
func (f *Fleet) resolve(n *Need) {
	f.setArch(n)
	f.setExclusion(n)
}

// setExclusion sets the strictest exclusion that still leaves the step a host to wait for.
func (f *Fleet) setExclusion(n *Need) {
	n.exclusion = excludeNone
	if len(n.failed.agents) == 0 && len(n.failed.platforms) == 0 {
		return
	}
	if n.failed.until > f.now {
		f.wakeAt(n.failed.until)
	}
	for _, h := range f.hosts {
		if !f.couldTake(n, h) {
			continue
		}
		n.exclusion = excludeFailed
		if len(n.failed.agents) < 2 {
			return
		}
		if !f.results.suspect(h.Agent.ID) {
			n.exclusion = excludeSuspect
			return
		}
	}
	if n.exclusion == excludeNone && f.awaitsNewHost(n) {
		n.exclusion = excludeFailed
	}
}

// couldTake reports whether a host that has not failed the step would take it once its other steps have finished.
func (f *Fleet) couldTake(n *Need, h *Host) bool {
	// Hosted services can leave too little capacity even on a host without steps.
	neverFits := h.Slots >= h.Agent.Slots && !h.fits(n)
	return !neverFits && !f.hasFailed(n, h) && f.available(n, h)
}

// failureRule refuses the hosts that the need's exclusion selects.
type failureRule struct{}

func (failureRule) key(n *Need) string {
	if len(n.failed.agents) == 0 && len(n.failed.platforms) == 0 {
		return ""
	}
	return fmt.Sprint(n.failed)
}

func (failureRule) refuses(f *Fleet, n *Need, h *Host) bool {
	switch n.exclusion {
	case excludeFailed:
		return f.hasFailed(n, h)
	case excludeSuspect:
		return f.hasFailed(n, h) || f.results.suspect(h.Agent.ID)
	default:
		return false
	}
}

func (failureRule) explain(s *survey, _ *Host) WhyNot {
	return WhyNot{Code: ci.WaitOtherHost, Message: s.failure() + ", so it waits for a slot on another host"}
}

func (failureRule) unchanged(last, next *request) bool {
	return last.exclusion == next.exclusion && last.failed.expired(last.now) == next.failed.expired(next.now)
}

// failure describes where the step has failed.
func (s *survey) failure() string {
	failed := s.need.failed
	if len(failed.platforms) > 0 {
		return "its image does not run on " + strings.Join(failed.platforms, " or ")
	}
	for _, h := range s.hosts[failureRule{}] {
		if slices.Contains(failed.agents, h.Agent.ID) {
			return fmt.Sprintf("agent %s could not run it", h.Agent.Name)
		}
	}
	return "other agents could not run it"
}

func (f *Fleet) hasFailed(n *Need, h *Host) bool {
	if len(n.failed.platforms) > 0 && slices.Contains(n.failed.platforms, platformOf(h.Agent)) {
		return true
	}
	return !n.failed.expired(f.now) && slices.Contains(n.failed.agents, h.Agent.ID)
}

func (x failures) expired(now ci.ClusterTime) bool { return x.until > 0 && now >= x.until }

func platformOf(a *ci.Agent) string { return a.Tags["os"] + "/" + a.Tags["arch"] }

// syncFailures records and returns the failures of a step whose last attempt is queued. It also returns when
// the step began to wait: a host fault does not cost the step its place in the queue.
func (t *planner) syncFailures(v *state.View, s *ci.StepRun, image imageName) (failed failures, since ci.ClusterTime) {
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
		t.recordFailure(v, a, image)
	}
	slices.Sort(failed.agents)
	failed.agents = slices.Compact(failed.agents)
	failed.platforms = t.platforms.unsupported(image, next.QueuedSince)
	if len(failed.agents) > 0 && !repeated {
		// Round to minutes, so that steps share lanes.
		due := time.Duration(next.QueuedSince.Add(secondChanceAfter + time.Minute))
		failed.until = ci.ClusterTime(due.Truncate(time.Minute))
	}
	return failed, since
}

func (t *planner) recordFailure(v *state.View, a *ci.Attempt, image imageName) {
	if hostfault.Likely(a) {
		t.recordResult(a, false)
	}
	agent := v.Agent(a.Agent)
	if a.Reason == ci.ReasonImagePlatform && agent != nil {
		t.platforms.add(image, platformOf(agent), a.AssignedAt)
	}
}

func (t *planner) recordResult(a *ci.Attempt, started bool) {
	was := t.results.suspect(a.Agent)
	t.results.add(a, started)
	if was != t.results.suspect(a.Agent) {
		t.fleet.markImproved(a.Agent)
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
	if len(x) >= maxIndexEntries {
		clear(x)
	}
	x[a.Agent] = result{fence: a.Fence, started: started}
}

func (x resultIndex) suspect(id ci.AgentID) bool {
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
	if len(x) >= maxIndexEntries {
		clear(x)
	}
	if x[image] == nil {
		x[image] = map[string]ci.ClusterTime{}
	}
	x[image][platform] = max(x[image][platform], at)
}

func (x platformIndex) unsupported(image imageName, now ci.ClusterTime) (platforms []string) {
	for platform, at := range x[image] {
		if now.Sub(at) < platformFailureTTL {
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
