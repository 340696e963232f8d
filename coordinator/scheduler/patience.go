package scheduler

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Pass is an agent that is passed over for a step: it was given it and said nothing, more
// than once. It is asked again after a while, or once it has a new session.
type Pass struct {
	Agent   ci.AgentID
	Session uint64
	Until   ci.ClusterTime
}

// The first time an agent says nothing counts as bad luck; then it is passed over for
// restAtFirst, and four times as long each time, at most for mostRest.
const (
	restAtFirst = 2 * time.Minute
	mostRest    = time.Hour
)

// passes returns who is passed over for the next attempt of a step.
func passes(s *ci.StepRun, session func(ci.AgentID) uint64) (all []Pass) {
	times := map[ci.AgentID]int{}
	for _, a := range s.Attempts {
		if a.Generation != s.Generation || a.State != ci.AttemptUnaccepted {
			continue
		}
		if times[a.Agent]++; times[a.Agent] < 2 {
			continue
		}
		rest := mostRest
		if n := times[a.Agent] - 2; n < 3 {
			rest = min(restAtFirst<<(2*n), mostRest)
		}
		all = slices.DeleteFunc(all, func(p Pass) bool { return p.Agent == a.Agent })
		all = append(all, Pass{Agent: a.Agent, Session: session(a.Agent), Until: a.AssignedAt.Add(rest)})
	}
	return all
}

// passed reports whether the host is passed over for the step.
func (f *Fleet) passed(n *Need, h *Host) bool {
	for _, p := range n.Passes {
		if p.Agent == h.Agent.ID && p.Session == h.Agent.Incarnation && p.Until > f.now {
			f.wake(p.Until)
			return true
		}
	}
	return false
}

// A step that asks for more than the end of another gives back would wait for ever where
// smaller ones take each place that comes free. So an agent is kept free for it:
//
//	waits --patience--> kept, for keepFor --the agent has room--> assigned
//	  ^                   |  (longer each time)
//	  +---- three times --+
//	          as long
//
// So nobody else is stopped for long: one tenant has one such agent at a time, and all
// together have a tenth of the fleet, or one.
const (
	patience = 3 * time.Minute
	keepFor  = 10 * time.Minute
	mostKeep = time.Hour
	keepPart = 10
	// keepEvery is how often a pass may search the fleet for agents to keep.
	keepEvery = time.Second
)

// keep is an agent that is kept free for a waiting attempt, or was.
type keep struct {
	tenant ci.TenantID
	agent  ci.AgentID
	length time.Duration
	until  ci.ClusterTime
}

// honor keeps the agents of earlier passes free, and forgets what waits no more.
func (t *term) honor(f *Fleet) {
	for id, k := range t.keeps {
		switch w := t.waiting[id]; {
		case w == nil:
			delete(t.keeps, id)
		case f.now < k.until:
			i, found := f.find(k.agent)
			n := w.need()
			f.narrow(&n)
			if !found || !f.open(&n, f.hosts[i]) {
				delete(t.keeps, id) // it is of no use any more; another may be
				continue
			}
			f.keep(f.hosts[i], id)
			f.wake(k.until)
		default: // it rests
		}
	}
}

// keepFree has an agent kept free for a step that was refused, if it is time for that.
func (t *term) keepFree(w *waiting, n Need, f *Fleet) {
	id := w.attempt.ID
	length, due := keepFor, max(w.attempt.QueuedSince, w.attempt.NotBefore).Add(patience)
	if old := t.keeps[id]; old != nil {
		length, due = min(old.length+keepFor, mostKeep), old.until.Add(3*old.length)
	}
	if due = max(due, t.nextKeep); f.now < due {
		f.wake(due)
		return
	}
	t.searched = true
	active := 0
	for _, k := range t.keeps {
		if f.now < k.until {
			active++
			if k.tenant == n.Tenant {
				return
			}
		}
	}
	if active > 0 && active >= len(f.hosts)/keepPart {
		return
	}
	if best := f.nearest(n); best != nil {
		k := &keep{tenant: n.Tenant, agent: best.Agent.ID, length: length, until: f.now.Add(length)}
		t.keeps[id] = k
		f.keep(best, id)
		f.wake(k.until)
	}
}

// nearest returns the agent that lacks least of what a step needs; nil where the end of
// one other step may be enough, for then the step's turn comes.
func (f *Fleet) nearest(need Need) (best *Host) {
	n := &need
	least := 0.0
	for _, h := range f.hosts {
		if !f.open(n, h) {
			continue
		}
		held := int64(max(h.Agent.Slots-h.Slots, 1))
		used := h.Agent.Capacity.Sub(h.Free)
		cpu, memory := n.Resources.MilliCPU-max(h.Free.MilliCPU, 0), n.Resources.Memory-max(h.Free.Memory, 0)
		if cpu <= used.MilliCPU/held && memory <= used.Memory/held {
			return nil
		}
		lack := max(float64(cpu)/float64(max(h.Agent.Capacity.MilliCPU, 1)), float64(memory)/float64(max(h.Agent.Capacity.Memory, 1)))
		if best == nil || lack < least {
			best, least = h, lack
		}
	}
	return best
}
