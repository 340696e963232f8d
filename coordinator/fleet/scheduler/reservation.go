package scheduler

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A large step would starve if smaller steps took all capacity as soon as it was released. After the step has
// waited for reserveAfter, the scheduler therefore reserves an agent for it for reservationIncrement. If the
// step still does not fit by then, the reservation ends. The next one starts after a cooldown of three times
// its length and lasts one increment longer, up to maxReservation.
//
// To limit the delay for other steps, a tenant has one reservation at a time, and reservations cover at most
// a tenth of the fleet, or one agent in a small fleet.
const (
	reserveAfter         = 3 * time.Minute
	reservationIncrement = 10 * time.Minute
	maxReservation       = time.Hour
	hostsPerReservation  = 10
	// reservationSearchInterval is how often a pass may search the fleet for agents to reserve.
	reservationSearchInterval = time.Second
)

// reservation holds an agent for a waiting attempt. It is retained after it expires, to compute the cooldown.
type reservation struct {
	tenant ci.TenantID
	agent  ci.AgentID
	length time.Duration
	until  ci.ClusterTime
}

// applyReservations marks the hosts of active reservations for this pass, and deletes the reservations of
// attempts that no longer wait.
func (t *planner) applyReservations(f *Fleet, quota *quotas) {
	for id, k := range t.reservations {
		switch w := t.waiting[id]; {
		case w == nil:
			delete(t.reservations, id)
		case f.now < k.until:
			i, found := f.find(k.agent)
			n := w.request(quota)
			f.resolve(&n)
			if !found || !f.eligible(&n, f.hosts[i]) {
				delete(t.reservations, id) // the host can no longer take the step; another may be reserved
				continue
			}
			f.reserve(f.hosts[i], id)
			f.wakeAt(k.until)
		default: // in its cooldown
		}
	}
}

// maybeReserve reserves an agent for a refused step, if the step has waited long enough and the limits allow
// it.
func (t *planner) maybeReserve(w *waiting, n Need, f *Fleet) {
	id := w.attempt.ID
	length, due := reservationIncrement, max(w.attempt.QueuedSince, w.attempt.NotBefore).Add(reserveAfter)
	if old := t.reservations[id]; old != nil {
		length, due = min(old.length+reservationIncrement, maxReservation), old.until.Add(3*old.length)
	}
	if due = max(due, t.nextSearch); f.now < due {
		f.wakeAt(due)
		return
	}
	active := 0
	for _, k := range t.reservations {
		if f.now < k.until {
			active++
			if k.tenant == n.Tenant {
				return
			}
		}
	}
	if active > 0 && active >= len(f.hosts)/hostsPerReservation {
		return
	}
	if best := f.closestFit(n); best != nil {
		k := &reservation{tenant: n.Tenant, agent: best.Agent.ID, length: length, until: f.now.Add(length)}
		t.reservations[id] = k
		f.reserve(best, id)
		f.wakeAt(k.until)
	}
}

// closestFit returns the eligible host with the smallest shortfall for a step. It returns nil if one average
// step ending on some host would free enough capacity, because the step then needs no reservation.
func (f *Fleet) closestFit(need Need) (best *Host) {
	n := &need
	minShortfall := 0.0
	for _, h := range f.hosts {
		if !h.Agent.TakesWork() || !f.eligible(n, h) { // the cheaper check comes first
			continue
		}
		held := int64(max(h.Agent.Slots-h.Slots, 1))
		used := h.Agent.Capacity.Sub(h.Free)
		cpu, memory := n.Resources.MilliCPU-max(h.Free.MilliCPU, 0), n.Resources.Memory-max(h.Free.Memory, 0)
		if cpu <= used.MilliCPU/held && memory <= used.Memory/held {
			return nil
		}
		shortfall := max(float64(cpu)/float64(max(h.Agent.Capacity.MilliCPU, 1)), float64(memory)/float64(max(h.Agent.Capacity.Memory, 1)))
		if best == nil || shortfall < minShortfall {
			best, minShortfall = h, shortfall
		}
	}
	return best
}
