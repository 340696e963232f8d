package scheduler

import (
	"slices"

	"github.com/slipway-ci/slipway/coordinator/queue"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

type laneKey struct {
	tenant ci.TenantID
	class  string
}

// lane is the attempts of one tenant that ask the same of an agent, and the last result for them.
type lane struct {
	laneKey
	need Need
	size int

	// blocked means that no host took a step with these resources in pass number refused.
	// The next pass therefore tries only the hosts that have improved since.
	blocked   bool
	resources ci.Resources
	refused   uint64
	shunning  shunning
	forgiven  bool    // of failures
	commit    string  // of the step that was refused
	never     bool    // no host could run the step even if it were empty
	why       *WhyNot // set for a quota; otherwise computed when a caller asks
}

// pass places what can be placed and records why the rest waits. Next is when it must be
// called again although nothing changes; 0 is never.
//
// Its cost grows with the lanes and the improved hosts, not with the queue or the fleet. Only
// a lane that was not blocked searches all hosts.
func (t *term) pass(v *state.View, now ci.ClusterTime) (placed []*state.AssignAttempt, next ci.ClusterTime) {
	f := t.fleet
	if t.settled && len(f.improved) == 0 && (f.next == 0 || now < f.next) {
		return nil, f.next
	}
	f.reachable = t.reachable
	f.locks = t.locks
	f.results = t.results
	improved := f.beginPass(now)
	t.honor(f)
	t.passes, t.settled = t.passes+1, true
	quota := &quotas{view: v}
	t.fair.Pass(func(item queue.Item) bool {
		w := t.waiting[item.Attempt]
		l, n := w.lane, w.request(quota)
		f.narrow(&n)
		known := l.blocked && l.refused == t.passes-1 && l.refusedSame(&n, now)
		if why, over := quota.exceeded(n); over {
			l.blocked, l.refused, l.why, t.settled = false, t.passes, &why, false
			delete(t.keeps, item.Attempt) // a free agent would not help
			return false
		}
		among := f.hosts
		if known {
			among = improved
		}
		n.Warm, n.Cached = t.warm[stepName{l.tenant, w.identity, w.step}], t.caches.scores(w.caches)
		agent, ok := f.place(&n, among)
		if !ok {
			if !known || l.never {
				l.never = !slices.ContainsFunc(among, func(h *Host) bool { return h.matches(&n) })
			}
			l.blocked, l.resources, l.refused, l.why = true, n.Resources, t.passes, nil
			l.shunning = n.shunning
			l.forgiven = n.failed.forgiven(now)
			l.commit = n.commit
			if !l.never {
				t.keepFree(w, n, f)
			}
			return false
		}
		l.never = false
		quota.charge(n)
		placed = append(placed, assignment(w, f.host(agent).Agent, n.Resources))
		t.locks.hold(w.stepKey, &holder{agent: agent, caches: n.exclusive, commit: n.commit})
		t.forget(w)
		return true
	})
	if t.searched {
		t.searched, t.nextKeep = false, now.Add(keepEvery)
	}
	t.settled = t.settled && len(t.keeps) == 0
	return placed, f.next
}

// refusedSame reports whether every host that refused the lane's last step refuses this one too, unless it has improved.
func (l *lane) refusedSame(n *Need, now ci.ClusterTime) bool {
	// Time alone can make a host take a step for which it was passed over.
	if len(n.Passes) > 0 {
		return false
	}
	return l.resources == n.Resources && l.shunning == n.shunning && l.forgiven == n.failed.forgiven(now) && l.commit == n.commit
}

// maxZone bounds the zone in an attempt, in bytes.
const maxZone = 64

func assignment(w *waiting, agent *ci.Agent, resources ci.Resources) *state.AssignAttempt {
	return &state.AssignAttempt{
		Run: w.run, Step: w.step, Attempt: w.attempt.ID, Agent: agent.ID, Resources: resources,
		AgentName: agent.Name, Zone: ci.Cut(agent.Tags["zone"], maxZone),
	}
}

// request returns the attempt's need under its tenant's current grants and quota.
func (w *waiting) request(quota *quotas) Need {
	n := w.need()
	tenant := quota.view.Tenant(n.Tenant)
	n.Restricted, n.Resources = tenant != nil && tenant.Restricted, quota.request(n.Tenant, w.def, n.Resources)
	return n
}

func (t *term) reason(v *state.View, w *waiting) ci.WaitReason {
	out, l := ci.WaitReason{Since: w.attempt.QueuedAt}, w.lane
	switch {
	case t.paused[w.attempt.ID]:
		out.Code, out.Message = ci.WaitBackoff, "pausing before it is tried again"
		out.Detail = "until cluster time " + w.attempt.NotBefore.String()
	case l.refused == t.passes:
		if l.why == nil {
			l.why = new(t.fleet.explain(w.request(&quotas{view: v})))
		}
		out.Code, out.Message, out.Detail = l.why.Code, l.why.Message, l.why.Detail
	default:
		out.Code, out.Message = ci.WaitFairShare, "its turn comes next"
	}
	return out
}

// backlog counts the waiting steps by their queue and the reason for their wait.
func (t *term) backlog(v *state.View) map[Wait]int {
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
