package scheduler

import (
	"slices"

	"github.com/slipway-ci/slipway/coordinator/fleet/queue"
	"github.com/slipway-ci/slipway/coordinator/runs/stepsecrets"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/platform"
)

type laneKey struct {
	tenant ci.TenantID
	class  string
}

// lane groups one tenant's attempts that have the same requirements, and caches their last placement result.
type lane struct {
	laneKey
	need Need
	size int

	// blocked means that no host took the refused request in pass number refusedPass. The next pass
	// therefore tries only the hosts that have improved since.
	blocked       bool
	refused       request
	refusedPass   uint64
	unsatisfiable bool            // no host could run the step even if it were empty
	why           WhyNot          // computed when a caller asks
	explainedPass uint64          // the pass that why describes
	withGroups    map[bool]WhyNot // caches Fleet.explainGroups for why, by its argument overflow
}

// pass places as many waiting steps as possible and records why the others wait. It returns the assignments
// to propose, and the time when another pass is due even if nothing changes (0 for never).
//
// Its cost grows with the lanes and the improved hosts, not with the queue or the fleet. Only a lane that was
// not blocked searches all open hosts. The pass stops when no slot is free, except once a second, for reservations.
func (t *planner) pass(v *state.View, now ci.ClusterTime) (placed []*state.AssignAttempt, next ci.ClusterTime) {
	f := t.fleet
	if t.settled && len(f.improved) == 0 && (f.next == 0 || now < f.next) {
		return nil, f.next
	}
	f.reachable = t.reachable
	f.locks = t.locks
	f.results = t.results
	improved := f.beginPass(now)
	quota := &quotas{view: v}
	t.applyReservations(f, quota)
	t.passes, t.settled = t.passes+1, true
	current := &request{now: now}
	n := &current.Need
	search := now >= t.nextSearch
	open, free := f.openHosts()
	more := func() bool { return search || len(placed) < free }
	order := rounds{fleet: f, quota: quota}
	take := func(item queue.Item) bool {
		w := t.waiting[item.Attempt]
		l := w.lane
		if l.refusedPass == t.passes { // in an earlier round
			return false
		}
		*n = w.request(quota)
		f.resolve(n)
		known := l.blocked && l.refusedPass == t.passes-1 && refusedSame(&l.refused, current)
		if why, withheld := f.withholds(n, quota); withheld {
			l.blocked, l.refusedPass, t.settled = false, t.passes, false
			l.why = why
			l.explainedPass = t.passes
			delete(t.reservations, item.Attempt) // a free agent would not help
			return false
		}
		candidates, mayMatch := open, f.hosts
		if known {
			candidates, mayMatch = improved, improved
		}
		n.Warm, n.Cached = t.warm[stepName{l.tenant, w.identity, w.step}], t.caches.scores(w.caches)
		n.Avoid = t.avoided.hostsFor(w)
		host := f.choose(n, candidates)
		if host == nil {
			if !known || l.unsatisfiable {
				l.unsatisfiable = !slices.ContainsFunc(mayMatch, func(h *Host) bool { return h.matches(n) })
			}
			l.blocked = true
			l.refused = *current
			l.refusedPass = t.passes
			if !l.unsatisfiable {
				t.maybeReserve(w, *n, f)
			}
			return false
		}
		l.unsatisfiable = false
		admitted := order.admit(n, host)
		if !admitted {
			return false
		}
		f.charge(n, host)
		quota.charge(*n)
		placed = append(placed, assignment(quota.view, w, host.Agent, n.Resources))
		t.locks.hold(w.stepKey, &holder{agent: host.Agent.ID, caches: n.exclusive, commit: n.commit})
		t.unindex(w)
		return true
	}
	order.run(func() { t.skippedLanes = !t.fair.Pass(more, take) })
	if search {
		t.nextSearch = now.Add(reservationSearchInterval)
	}
	// A placement can take the capacity that made a reservation unnecessary for an earlier step.
	if t.skippedLanes || len(placed) > 0 {
		f.wakeAt(t.nextSearch)
	}
	t.settled = t.settled && len(t.reservations) == 0
	return placed, f.next
}

// maxZone bounds the zone in an attempt, in bytes.
const maxZone = 64

func assignment(v *state.View, w *waiting, agent *ci.Agent, resources ci.Resources) *state.AssignAttempt {
	return &state.AssignAttempt{
		Run: w.run, Step: w.step, Attempt: w.attempt.ID, Agent: agent.ID, Resources: resources,
		AgentName: agent.Name, Zone: ci.Cut(agent.Tags["zone"], maxZone),
		SecretVersions: stepsecrets.Versions(v, w.run, w.def), Platform: platform.UnlessDefault(agent),
	}
}

// request returns the attempt's need under its tenant's current grants and quota.
func (w *waiting) request(quota *quotas) Need {
	n := w.need()
	n.applyTenant(quota, w.def, n.Resources)
	return n
}

func (n *Need) applyTenant(quota *quotas, def *ci.Step, reserved ci.Resources) {
	tenant := quota.view.Tenant(n.Tenant)
	n.Restricted = tenant != nil && tenant.Restricted
	n.Resources = quota.request(n.Tenant, def, reserved)
}

func (t *planner) reason(v *state.View, w *waiting) ci.WaitReason {
	out, l := ci.WaitReason{Since: w.attempt.QueuedAt}, w.lane
	switch {
	case t.paused[w.attempt.ID]:
		out.Code, out.Message = ci.WaitBackoff, "pausing before it is tried again"
		out.Detail = "until cluster time " + w.attempt.NotBefore.String()
	case l.refusedPass == t.passes || t.skippedLanes:
		if l.explainedPass != t.passes {
			l.explainedPass = t.passes
			l.why = t.explainRefusal(v, w)
			l.withGroups = map[bool]WhyNot{}
		}
		why := t.explainScaling(v, w, l.why)
		out.Code, out.Message, out.Detail = why.Code, why.Message, why.Detail
	default:
		out.Code, out.Message = ci.WaitFairShare, "its turn comes next"
	}
	return out
}

func (t *planner) explainRefusal(v *state.View, w *waiting) WhyNot {
	quota := &quotas{view: v}
	n := w.request(quota)
	why, withheld := t.fleet.withholds(&n, quota)
	if withheld {
		return why
	}
	return t.fleet.explain(n)
}

// backlog counts the waiting steps by their queue and the reason for their wait.
func (t *planner) backlog(v *state.View) map[Wait]int {
	counts := map[Wait]int{}
	paused := map[*lane]int{}
	for id := range t.paused {
		paused[t.waiting[id].lane]++
	}
	for _, l := range t.lanes {
		if paused[l] > 0 {
			counts[Wait{l.need.Queue, ci.WaitBackoff}] += paused[l]
		}
		first, ok := t.fair.First(l.tenant, l.class)
		if ok {
			counts[Wait{l.need.Queue, t.reason(v, t.waiting[first.Attempt]).Code}] += l.size - paused[l]
		}
	}
	return counts
}
