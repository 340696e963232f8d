package scheduler

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// A step on a single-use host leaves no host for the steps that follow it, so each would wait for a whole boot.
// The forecast therefore starts their hosts one boot before the running step is expected to end. It does so
// only for steps that have passed before, because a guess would leave machines idle.

// singleUseIndex has the latest passed attempt of each step that ran on a single-use host.
type singleUseIndex map[stepName]singleUse

type singleUse struct {
	group  scale.Key
	length time.Duration
}

func (x singleUseIndex) add(v *state.View, r *ci.Run, s *ci.StepRun) {
	a := s.Last()
	name := stepName{r.Tenant, r.WorkflowID(), s.ID}
	if !a.NewHost {
		delete(x, name)
		return
	}
	scaling := state.ScalingOf(v)
	h := scaling.HostOf(a.Agent)
	if h == nil || !scaling.Group(h.Group).SingleUse {
		return
	}
	if len(x) >= maxIndexEntries {
		clear(x)
	}
	x[name] = singleUse{group: h.Group, length: v.Stamp().Cluster.Sub(a.AssignedAt)}
}

// lookAhead adds the demand of steps that wait only for steps which are about to end.
func (p *packing) lookAhead(v *state.View, history singleUseIndex) {
	if len(history) == 0 {
		return
	}
	seen := map[ci.RunID]bool{}
	for _, h := range p.fleet.hosts {
		if h.scaled == nil || !h.scaled.Has(scale.Used) {
			continue
		}
		for _, ref := range v.AttemptsOf(h.Agent.ID) {
			if !seen[ref.Run] {
				seen[ref.Run] = true
				p.lookAheadIn(v, v.Run(ref.Run), history)
			}
		}
	}
}

func (p *packing) lookAheadIn(v *state.View, r *ci.Run, history singleUseIndex) {
	quota := quotas{view: v}
	if r.Cancel != nil || quota.limit(r.Tenant) != (ci.Quota{}) {
		return
	}
	workflow := r.WorkflowID()
	// remaining has the steps whose end can be foreseen. It is negative for one that is late.
	remaining := map[string]time.Duration{}
	for _, s := range r.Steps {
		last, known := history[stepName{r.Tenant, workflow, s.ID}]
		a := s.Last()
		switch {
		case s.State == ci.StepPassed:
			remaining[s.ID] = 0
		case known && a != nil && a.Live() && a.Agent != "":
			remaining[s.ID] = a.AssignedAt.Add(last.length).Sub(p.fleet.now)
		}
	}
	for i, s := range r.Steps {
		def := &r.Workflow.Steps[i]
		last, known := history[stepName{r.Tenant, workflow, s.ID}]
		if !known || s.State != ci.StepPending || !followsItsNeeds(def) {
			continue
		}
		k := slices.IndexFunc(p.fleet.groups, func(g *group) bool { return g.SingleUse && g.Key() == last.group })
		if k < 0 {
			continue
		}
		g := p.fleet.groups[k]
		distant := slices.ContainsFunc(def.Needs, func(id string) bool {
			left, foreseen := remaining[id]
			return !foreseen || left.Abs() > g.LatestOffer().Boot
		})
		if !distant {
			p.holdHost(g)
		}
	}
}

// followsItsNeeds reports whether a step is certain to be queued as soon as the steps that it needs have passed.
func followsItsNeeds(def *ci.Step) bool {
	limited := def.Variant != nil && def.Variant.MaxParallel > 0
	conditional := def.If != "" || def.SkipIfPassed || def.Finally || def.Actions != nil
	return len(def.Needs) > 0 && !limited && !conditional
}

// holdHost sets a single-use host aside, or requests one.
func (p *packing) holdHost(g *group) {
	key := g.Key()
	row := p.unopened(g.coming)
	i := slices.IndexFunc(p.open, func(h *Host) bool { return h.inService() && h.scaled.Group == key })
	switch {
	case i >= 0:
		p.Needed[p.open[i].scaled.ID] = true
		p.open = slices.Delete(p.open, i, i+1)
	case row != nil:
		p.opened[row] = true
		p.Needed[row.ID] = true
	case len(g.delayed) == 0 && p.mayRequest(g):
		p.demand(key, func(d *scale.Demand) { d.Ahead++ })
	}
}
