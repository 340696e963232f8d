package scaler_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	checkEvery = 5 * time.Second
	// slack covers the termination of an instance, the lists and a change of the leader.
	slack = 40 * time.Second
	// staleReason is how long a reason may be wrong. A former leader's start holds its place for a minute.
	staleReason = time.Minute + 3*checkEvery
	settleTime  = 30 * time.Second
)

var statedPause = regexp.MustCompile(`pause of (\w+)`)

// progress is the oracle for stalls. It judges by the clouds' machines, not by the scaler's records. Every
// step that it sees must fit a healthy host of a group with its queue and declared size.
type progress struct {
	*cluster
	// calm is when the faults have stopped, and their documented time limits have passed.
	calm    time.Time
	pause   time.Duration // the longest that a step has been told
	starved map[ci.RunID]time.Duration
	misled  map[ci.RunID]time.Duration
	checked int // terms at the last check
}

func watchProgress(g *cloud) *progress {
	p := &progress{cluster: g.cluster, starved: map[ci.RunID]time.Duration{}, misled: map[ci.RunID]time.Duration{}}
	g.every(checkEvery, p.check)
	return p
}

func (p *progress) check() {
	newLeader := p.terms != p.checked
	p.checked = p.terms
	for run, s := range p.steps {
		if s.passed || p.t.Failed() {
			continue
		}
		p.checkLoss(run)
		why, waits := p.scheduler.Why(run, "s")
		if !waits {
			delete(p.starved, run)
			delete(p.misled, run)
			continue
		}
		groups := p.groupsFor(s)
		p.misled[run] += checkEvery
		holdsAgain := newLeader && why.Code == ci.WaitGroupAtMax && slices.ContainsFunc(groups, (*cloud).awaitsFormerStart)
		if holdsAgain || slices.ContainsFunc(groups, func(g *cloud) bool { return g.confirms(why) }) {
			p.misled[run] = 0
		}
		if p.misled[run] > staleReason {
			p.t.Errorf("progress: at %s, %s has been told wrongly for %s: %s\n%s", p.now(), run, p.misled[run], why.Message, p.describe())
		}
		p.notePause(why, groups)
		p.starved[run] += checkEvery
		hasRoom := slices.ContainsFunc(groups, func(g *cloud) bool { return !g.saturated(s) })
		if !hasRoom || time.Now().Before(p.calm) {
			p.starved[run] = 0
		}
		if p.starved[run] > p.limit() {
			p.t.Errorf("progress: at %s, %s has waited needlessly for %s: %s\n%s", p.now(), run, p.starved[run], why.Message, p.describe())
		}
	}
}

// limit is a boot. After a failure it also has the pause, and the one host that is tried before the others.
func (p *progress) limit() time.Duration {
	if p.pause == 0 {
		return bootTime + slack
	}
	return p.pause + 2*bootTime + settleTime + slack
}

func (p *progress) notePause(why ci.WaitReason, groups []*cloud) {
	match := statedPause.FindStringSubmatch(why.Message)
	if match != nil {
		pause, _ := time.ParseDuration(match[1]) // zero is the strictest
		p.pause = max(p.pause, pause)
	}
	for _, g := range groups {
		row := p.scaling().Group(g.key)
		if row.Paused {
			p.pause = max(p.pause, scale.Backoff(row.Failures))
		}
	}
}

func (p *progress) checkLoss(run ci.RunID) {
	a := p.store.View().Run(run).Step("s").Last()
	if a == nil || !a.Live() || a.Agent == "" {
		return
	}
	m := p.machines[a.Agent]
	if m.off && time.Since(m.offSince) > time.Minute {
		p.t.Errorf("progress: %s still runs on %s, which vanished %s ago\n%s", run, m.name, time.Since(m.offSince), p.describe())
	}
}

func (p *progress) groupsFor(s *step) (groups []*cloud) {
	for _, g := range p.clouds {
		fits := g.spec.MilliCPU == 0 || s.def.Resources.MilliCPU <= g.spec.MilliCPU
		if fits && slices.Contains(g.spec.Queues, s.def.Queue) {
			groups = append(groups, g)
		}
	}
	return groups
}

// confirms reports whether the group bears out the reason of a waiting step.
func (c *cloud) confirms(why ci.WaitReason) bool {
	outstanding := c.calls + max(c.desired-c.inService(), 0)
	switch why.Code {
	case ci.WaitHostStarting:
		booting := slices.ContainsFunc(c.names(), func(name string) bool { return time.Since(c.existing[name].created) <= bootTime+settleTime })
		return booting || outstanding > 0
	case ci.WaitGroupAtMax:
		return len(c.existing)+outstanding >= c.spec.Max
	case ci.WaitScalingFailed:
		return c.scaling().Problem(c.scaling().Group(c.key)) != ""
	default:
		return why.Code == ci.WaitBackoff
	}
}

// awaitsFormerStart reports whether a stopping host has a start that never returned. A new leader cannot know
// which of its predecessors made the call, so the host holds its place for another minute.
func (c *cloud) awaitsFormerStart() bool {
	return slices.ContainsFunc(c.scaling().Hosts(c.key), func(h *scale.Host) bool {
		return h.State == scale.Stopping && h.Returned < len(h.Tokens)
	})
}

// saturated reports whether the group has all its machines, none is idle, and one of them serves the step's queue.
func (c *cloud) saturated(s *step) bool {
	serves := false
	for _, m := range c.existing {
		if len(m.agents) == 0 || m.off {
			serves = true
			continue
		}
		a := c.store.View().Agent(m.agents[0])
		if m.running == 0 || a == nil {
			return false
		}
		serves = serves || slices.Contains(a.Queues, s.def.Queue)
	}
	return serves && len(c.existing) >= c.spec.Max
}

// awaitRest waits for all steps, and then for each group to return to its minimum.
func (p *progress) awaitRest(idle time.Duration) {
	deadline := time.Now().Add(3 * time.Hour)
	var ended time.Time
	for done := false; !done && !p.t.Failed(); {
		elapse(checkEvery)
		p.locked(func() {
			if p.hasWork() {
				ended = time.Now()
			}
			if ended.Before(p.calm) {
				ended = p.calm
			}
			done = !p.hasWork() && p.atRest()
			// A host can join after the last step, and must be idle both before and after its instances move.
			late := time.Since(ended) > 2*idle+p.limit()+slack || time.Now().After(deadline)
			if late && !done {
				p.t.Errorf("progress: at %s, %d steps have not passed, or a group is not at its minimum\n%s", p.now(), p.unfinished(), p.describe())
			}
		})
	}
}

func (p *progress) hasWork() bool {
	for run, s := range p.steps {
		failedByOutage := s.rejected && p.store.View().Run(run).State.Terminal()
		if !s.passed && !failedByOutage {
			return true
		}
	}
	return false
}

func (p *progress) atRest() bool {
	rests := true
	for _, g := range p.clouds {
		p.notePause(ci.WaitReason{}, []*cloud{g})
		rests = rests && len(g.existing) == g.spec.Min && len(p.scaling().Hosts(g.key)) == g.spec.Min
	}
	for _, s := range p.store.View().Services() {
		rests = rests && p.servedBy(s.Key.Service) != ""
	}
	return rests
}

func (c *cluster) describe() string {
	var b strings.Builder
	for _, g := range c.clouds {
		fmt.Fprintf(&b, "%s (%s) has the machines %v\n", g.key, g.spec, g.names())
		for _, h := range c.scaling().Hosts(g.key) {
			fmt.Fprintf(&b, "  %s is %s since %s\n", h.Machine, h.State, h.Since.Sub(c.began))
		}
		for _, d := range c.scaling().Group(g.key).Decisions {
			fmt.Fprintf(&b, "  %s: %s\n", d.At.Sub(c.began).Round(time.Second), d.Text)
		}
	}
	return b.String()
}
