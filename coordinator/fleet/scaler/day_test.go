//go:build bench

//test:suite scale

package scaler_test

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

var (
	firstDay = flag.Uint64("day.first", 21, "seed of the first working day")
	days     = flag.Uint64("day.count", 3, "number of working days")
)

const (
	daySteps = 5000
	dayHosts = 50
	daySlots = 4
)

// TestWorkingDay runs the same days under the scaler and under models of two other rules. All use the real scheduler.
func TestWorkingDay(t *testing.T) {
	rules := []struct {
		name  string
		start func(*cluster) *cloud
	}{
		{"scaler", func(c *cluster) *cloud { return c.group("g", scale.Spec{Max: dayHosts}) }},
		{"scaler with one spare", func(c *cluster) *cloud { return c.group("g", scale.Spec{Max: dayHosts, Spare: 1}) }},
		{"target tracking", targetTracking},
		{"queue every 10 s", queueRule},
	}
	for _, rule := range rules {
		var waits []time.Duration
		var billed, waited time.Duration
		for day := range *days {
			simulate(t, 0, func(c *cluster) {
				g := rule.start(c)
				workingDay(c, *firstDay+day)
				c.expectPassed()
				c.locked(func() {
					billed += g.billed
					for _, m := range g.existing {
						billed += time.Since(m.created)
					}
					for _, s := range c.steps {
						waits = append(waits, s.wait)
						waited += s.wait
					}
				})
			})
		}
		slices.Sort(waits)
		t.Logf("%-22s wait: mean %5.1f s, p95 %5.1f s, p99 %5.1f s; %5.1f host-hours a day", rule.name, waited.Seconds()/float64(len(waits)),
			waits[len(waits)*95/100].Seconds(), waits[len(waits)*99/100].Seconds(), billed.Hours()/float64(*days))
	}
}

// workingDay submits pushes of 1 to 20 steps over 24 hours, most of them around 10:30 and 15:00.
// The steps' durations are log-normal, with a median of two minutes.
func workingDay(c *cluster, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 2))
	var arrivals []time.Duration
	for len(arrivals) < daySteps {
		hour := []float64{10.5, 15}[random.IntN(2)] + 1.5*random.NormFloat64()
		if random.IntN(25) == 0 {
			hour = 22 * random.Float64()
		}
		steps := min(1+random.IntN(20), daySteps-len(arrivals))
		arrivals = append(arrivals, slices.Repeat([]time.Duration{time.Duration(hour * float64(time.Hour))}, steps)...)
	}
	slices.Sort(arrivals)
	for _, at := range arrivals {
		time.Sleep(time.Until(c.began.Add(at)))
		length := time.Duration(float64(2*time.Minute) * math.Exp(0.8*random.NormFloat64()))
		c.submit("a", 1, min(length, time.Hour), ci.Step{})
	}
	time.Sleep(time.Until(c.began.Add(24 * time.Hour)))
	synctest.Wait()
}

func (c *cloud) add(n int) {
	for range min(n, dayHosts-len(c.existing)) {
		c.create(fmt.Sprintf("i-%05d", c.created), "pool")
	}
}

// retire drains a host, and stops it once its steps have ended.
func (c *cloud) retire(m *machine) {
	c.must(&state.DrainAgent{ID: m.agents[0]})
	if !c.try(&state.LeaveAgent{ID: m.agents[0], Incarnation: 1}) {
		c.after(time.Second, func() { c.retire(m) })
		return
	}
	c.stop(m, 0)
}

// serving returns the hosts that have not been retired, oldest first.
func (c *cloud) serving() (hosts []*machine) {
	for _, name := range c.names() {
		m := c.existing[name]
		if len(m.agents) == 0 || c.store.View().Agent(m.agents[0]).Drain == nil {
			hosts = append(hosts, m)
		}
	}
	return hosts
}

// queueRule raises the size to the running and waiting steps every 10 seconds. A host stops after the scaler's idle time.
func queueRule(c *cluster) *cloud {
	g := c.newCloud("g", scale.Spec{Max: dayHosts})
	g.every(10*time.Second, func() {
		for _, m := range g.serving() {
			if len(m.agents) > 0 && m.running == 0 && time.Since(m.lastBusy) >= scale.DefaultIdle {
				g.retire(m)
			}
		}
		g.add((c.unfinished()+daySlots-1)/daySlots - len(g.serving()))
	})
	return g
}

// targetTracking is the Terraform module's policy: a load of 80% that is published every 30 seconds, 300 seconds
// of warm-up, and at least one host. AWS's alarms scale out after 3 minutes above the target, and in after 15 below 90% of it.
func targetTracking(c *cluster) *cloud {
	const target = 0.8
	g := c.newCloud("g", scale.Spec{Max: dayHosts})
	c.locked(func() { g.add(1) })
	var published []float64
	minutes := make([]float64, 15)
	g.every(30*time.Second, func() {
		slots := daySlots * len(c.store.View().Agents())
		published = append(published, float64(c.unfinished())/float64(max(slots, 1)))
		if len(published) < 2 {
			return
		}
		load := (published[0] + published[1]) / 2
		published = nil
		minutes = append(minutes[1:], load)
		hosts := g.serving()
		warm := slices.DeleteFunc(g.serving(), func(m *machine) bool { return time.Since(m.created) < 300*time.Second })
		size := max(int(math.Ceil(float64(len(warm))*load/target)), 1)
		if slices.Min(minutes[12:]) > target {
			g.add(size - len(hosts))
		}
		if slices.Max(minutes) < 0.9*target && len(warm) == len(hosts) {
			for _, m := range hosts[size:] {
				g.retire(m)
			}
		}
	})
	return g
}
