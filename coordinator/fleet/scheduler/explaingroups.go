package scheduler

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// explainScaling adds the latest forecast for a step to the explanation of the present hosts.
func (t *planner) explainScaling(v *state.View, w *waiting, present WhyNot) WhyNot {
	if len(t.fleet.groups) == 0 || present.Code == ci.WaitTenantQuota || present.Code == ci.WaitFiles {
		return present
	}
	host, packed := t.packed[w.attempt.ID]
	if packed {
		return explainPacked(host, present)
	}
	quota, overflow := t.unpacked[w.lane]
	if quota != nil {
		return WhyNot{Code: quota.Code, Message: "with the steps ahead of it, " + quota.Message, Detail: quota.Detail}
	}
	why, cached := w.lane.withGroups[overflow]
	if !cached {
		f := t.fleet
		if overflow {
			f = t.packedFleet
		}
		n := w.request(&quotas{view: v})
		f.setArch(&n)
		why = f.explainGroups(&n, present, overflow)
		w.lane.withGroups[overflow] = why
	}
	return why
}

// explainPacked explains a step for which the forecast has found a host. That is nil unless it is scaled.
func explainPacked(h *scale.Host, present WhyNot) WhyNot {
	switch {
	case h == nil:
		return present
	case h.Shortage != "" && h.InStart():
		return WhyNot{
			Code: ci.WaitScalingFailed, Message: fmt.Sprintf("group %s has requested a host, but its driver's start has not returned", h.Group),
			Detail: "`slipway pool show` has the details",
		}
	case h.Shortage != "":
		return WhyNot{
			Code: ci.WaitScalingFailed, Message: fmt.Sprintf("group %s has requested a host, but its cloud has not delivered it yet, and keeps trying", h.Group),
			Detail: "`slipway pool show` has the details",
		}
	case h.State == scale.Ready:
		return WhyNot{Code: ci.WaitHostStarting, Message: fmt.Sprintf("a host of group %s has joined, and is not ready for the step yet", h.Group), Detail: present.Message}
	}
	return hostStarting(h.Group)
}

func hostStarting(key scale.Key) WhyNot {
	return WhyNot{
		Code: ci.WaitHostStarting, Message: fmt.Sprintf("a host of group %s is starting", key),
		Detail: "the step takes the first free slot on any matching host",
	}
}

// explainGroups says why no host starts for a step. Without overflow, the step is newer than the forecast, and one still may.
func (f *Fleet) explainGroups(n *Need, present WhyNot, overflow bool) WhyNot {
	var suitable, doubtful, unsuitable *group
	for _, g := range f.groups {
		o := f.outlook(g, n)
		switch {
		case !g.serves(n):
		case !overflow && f.delivers(g, n) && g.DriverError == "":
			return hostStarting(g.Key())
		case o.suits():
			suitable = cmp.Or(suitable, g)
		case o.host != nil && f.reliesOn(o, n):
			doubtful = cmp.Or(doubtful, g)
		default:
			unsuitable = cmp.Or(unsuitable, g)
		}
	}
	switch {
	case suitable != nil || doubtful != nil:
		return f.explainNoGrowth(cmp.Or(suitable, doubtful), n)
	case unsuitable != nil:
		served := n.anyQueue() || slices.ContainsFunc(f.hosts, func(h *Host) bool { return h.serves(n) })
		if present.Code == ci.WaitNoAgent && !served {
			present.Message = "no agent serves queue " + n.Queue
		}
		present.Message += fmt.Sprintf("; group %s starts no host, because a new host could not run the step: %s", unsuitable.Key(), f.whyUnfit(unsuitable, n))
		_, lacksTag := firstDifference(n.Tags, unsuitable.recent[0].host.Agent.Tags)
		if lacksTag {
			present.Message += "; if its hosts have that tag, declare it with `slipway pool scale --tag`"
		}
	case present.Code == ci.WaitNoAgent && !n.anyQueue():
		present.Message += fmt.Sprintf("; no group that scales serves queue %s for tenant %s", n.Queue, n.Tenant)
	}
	return present
}

func (f *Fleet) explainNoGrowth(g *group, n *Need) WhyNot {
	o := f.outlook(g, n)
	why := WhyNot{Code: ci.WaitScalingFailed, Detail: fmt.Sprintf("`slipway pool show %s` has the details", g.Pool)}
	hasRoom := g.allowed > 0 || g.starting > 0
	backoffIsLonger := scale.Backoff(g.Failures) >= scale.TrialPause(o.misses)
	switch {
	case g.Paused && g.Max > 0 && backoffIsLonger:
		why.Message = fmt.Sprintf("group %s has failed to provide hosts, and keeps trying, now after a pause of %s", g.Key(), scale.Backoff(g.Failures))
	case g.DriverError != "" && g.retiring > 0 && !hasRoom:
		why.Message = fmt.Sprintf("group %s has reached its maximum of %s, and its driver hangs or fails while %d should stop",
			g.Key(), scale.Plural(g.Max, "host"), g.retiring)
	case g.DriverError != "":
		why.Message = fmt.Sprintf("group %s has failed to provide hosts, and keeps trying", g.Key())
	case o.misses > 0 && g.Max > 0:
		why.Message = fmt.Sprintf("the latest host of group %s cannot run the step: %s; the group tries another after a pause of %s",
			g.Key(), f.whyUnfit(g, n), scale.TrialPause(o.misses))
		if !hasRoom && !o.promising() {
			why.Message += " once a host is idle"
		}
	case !o.suits() && hasRoom:
		return hostStarting(g.Key())
	default:
		why.Code = ci.WaitGroupAtMax
		why.Message = fmt.Sprintf("group %s has reached its maximum of %s", g.Key(), scale.Plural(g.Max, "host"))
		if g.retiring > 0 {
			why.Message += fmt.Sprintf(", including %d draining or stopping", g.retiring)
		}
		why.Message += f.unavailableHost(g)
		why.Detail = fmt.Sprintf("an administrator can raise it with `slipway pool scale %s --group %s --max N`", g.Pool, g.Name)
	}
	return why
}

// unavailableHost returns a clause about a host that holds a place in the maximum but takes no steps, or "".
func (f *Fleet) unavailableHost(g *group) string {
	for _, h := range f.hosts {
		inGroup := h.scaled != nil && h.scaled.Group == g.Key() && h.scaled.State == scale.Ready
		if inGroup && !h.Agent.TakesWork() {
			return fmt.Sprintf("; its agent %s is %s, see `slipway agent show %[1]s`", h.Agent.Name, h.Agent.Status())
		}
	}
	return ""
}
