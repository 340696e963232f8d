package usage

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Load compares the slots of agents with the steps that wanted one, in the periods of Waits.
type Load struct {
	start, now time.Time
	period     time.Duration
	waiting    timeByPeriod
	scaled     timeByPeriod
	busy, open map[ci.AgentID]*timeByPeriod
}

// timeByPeriod has the slot time of each period.
type timeByPeriod [waitPeriods]time.Duration

// LoadPeriod has the mean numbers of steps and slots in one period.
type LoadPeriod struct{ Running, Waiting, Slots float64 }

// NewLoad covers the span that ends with the period of now.
func NewLoad(now time.Time, span time.Duration) *Load {
	w := NewWaits(now, span)
	return &Load{start: w.start, now: now, period: w.period, busy: map[ci.AgentID]*timeByPeriod{}, open: map[ci.AgentID]*timeByPeriod{}}
}

// spread adds an interval, weight times, to the periods that it overlaps.
func (l *Load) spread(into *timeByPeriod, from, to time.Time, weight int) {
	begin := max(0, from.Sub(l.start))
	end := min(to.Sub(l.start), l.now.Sub(l.start))
	for begin < end {
		i := begin / l.period
		next := min(end, (i+1)*l.period)
		into[i] += (next - begin) * time.Duration(weight)
		begin = next
	}
}

// AddAgent counts an agent's slots from its joining until it was drained or last seen.
func (l *Load) AddAgent(a *ci.Agent) {
	until := l.now
	switch {
	case a.Drain != nil:
		until = a.Drain.Since
	case a.State != ci.AgentReady:
		until = a.SeenAt
	}
	l.open[a.ID] = &timeByPeriod{}
	l.spread(l.open[a.ID], a.JoinedAt, until, a.Slots)
}

// AddScaled counts the slots that a group of hosts that scales had in an interval. Add its agents with AddScaledAgent.
func (l *Load) AddScaled(from, to time.Time, slots int) { l.spread(&l.scaled, from, to, slots) }

// AddScaledAgent adds an agent whose slots AddScaled counts.
func (l *Load) AddScaledAgent(a *ci.Agent) { l.open[a.ID] = &timeByPeriod{} }

// AddRun counts the attempts of a run. Of a run that is not visible, only the slots that it took on
// the added agents count, so add the agents first.
func (l *Load) AddRun(r *ci.Run, visible bool) {
	for _, s := range r.Steps {
		for _, a := range s.Attempts {
			end := a.FinishedAt
			if a.Live() {
				end = l.now
			}
			if a.Reused != nil || end.Before(l.start) {
				continue
			}
			wait, assigned := waitOf(a, l.now)
			if visible {
				l.spread(&l.waiting, assigned.Add(-wait), assigned, 1)
			}
			hidden := !visible && l.open[a.Agent] == nil
			if a.Agent == "" || hidden {
				continue
			}
			if l.busy[a.Agent] == nil {
				l.busy[a.Agent] = &timeByPeriod{}
			}
			l.spread(l.busy[a.Agent], assigned, end, 1)
		}
	}
}

// Periods returns every period, oldest first. A slot that a step used counts even if nothing else records it,
// as on an agent that was drained or removed.
func (l *Load) Periods() []LoadPeriod {
	periods := make([]LoadPeriod, waitPeriods)
	for i := range periods {
		var running, slots, uncounted time.Duration
		for _, open := range l.open {
			slots += open[i]
		}
		for agent, busy := range l.busy {
			running += busy[i]
			var counted time.Duration
			if l.open[agent] != nil {
				counted = l.open[agent][i]
			}
			uncounted += max(0, busy[i]-counted)
		}
		slots += max(uncounted, l.scaled[i])
		elapsed := l.now.Sub(l.start) - time.Duration(i)*l.period
		length := float64(max(1, min(l.period, elapsed)))
		periods[i] = LoadPeriod{Running: float64(running) / length, Waiting: float64(l.waiting[i]) / length, Slots: float64(slots) / length}
	}
	return periods
}
