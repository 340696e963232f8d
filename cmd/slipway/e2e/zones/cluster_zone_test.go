//go:build e2e

package zones

import (
	"testing"
	"time"
)

// TestE2EZonesZoneLost takes away the zone of the leader, with its agent, while clients
// submit, and gives it back, with more or less time between the zones.
//
//test:suite e2e chaos
//test:once
func TestE2EZonesZoneLost(t *testing.T) {
	w := visit(t)
	for _, delay := range []time.Duration{2 * time.Millisecond, 0, 10 * time.Millisecond}[:times(1, 3)] {
		t.Run(delay.String(), func(t *testing.T) {
			undo := w.net.delayed(t, delay)
			defer undo()
			for range times(1, 3) {
				w.loseZone(t)
			}
		})
	}
}

func (w *world) loseZone(t *testing.T) {
	t.Helper()
	w.healthy(t)
	s := w.spread(t)
	c, leave := w.gather(t)
	c.backSince(t, time.Now())
	leader, _ := w.leads(t)
	begun := time.Now()
	w.net.cutZone(t, leader.host.zone)
	back := c.backSince(t, begun)
	for _, a := range w.agents {
		if a.host.zone == leader.host.zone {
			s.hit(t, a)
		}
	}
	moved := s.elsewhere(t, begun)
	t.Logf("the zone of %s is gone: writes back after %s, its steps elsewhere after %s (lost after 10 s)",
		leader.host.name, back.Round(time.Millisecond), moved[len(moved)-1].Round(time.Millisecond))
	w.net.heal(t)
	w.voting(t)
	leave()
	t.Logf("submits took %s", figures(c.latencies()))
	c.judge(t)
	s.judge(t)
}
