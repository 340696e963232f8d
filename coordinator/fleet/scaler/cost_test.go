package scaler_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// costMargin is how much more than the ideal scaler the real one may spend.
const costMargin = 1.2

type idealHost struct {
	ready time.Time
	free  []time.Time // when each slot becomes free
}

func (h *idealHost) busy(now time.Time) (n int) {
	for _, at := range h.free {
		if at.After(now) {
			n++
		}
	}
	return n
}

// idealCost is the oracle for waste. Its scaler knows the hosts' size, reacts without delay, starts a host only for
// steps that no present or booting slot will take, fills the busiest host first, and has the same idle time.
func idealCost(steps map[ci.RunID]*step, spec scale.Spec, slots int) (boots int, billed time.Duration) {
	queue := slices.Sorted(maps.Keys(steps))
	var hosts []*idealHost
	for now := steps[queue[0]].submitted; len(queue) > 0 || len(hosts) > 0; now = now.Add(time.Second) {
		waiting := 0
		for waiting < len(queue) && !steps[queue[waiting]].submitted.After(now) {
			waiting++
		}
		slices.SortStableFunc(hosts, func(a, b *idealHost) int { return b.busy(now) - a.busy(now) })
		hosts = slices.DeleteFunc(hosts, func(h *idealHost) bool {
			last := slices.MaxFunc(h.free, time.Time.Compare)
			used := spec.SingleUse && last.After(h.ready) && !last.After(now)
			return used || now.Sub(last) > spec.Idle
		})
		coming := 0
		for _, h := range hosts {
			if h.ready.After(now) {
				coming += slots
			}
			for i := range h.free {
				if waiting > 0 && !h.free[i].After(now) {
					h.free[i] = now.Add(steps[queue[0]].length)
					queue = queue[1:]
					waiting--
				}
			}
		}
		for ; coming < waiting && len(hosts) < spec.Max; coming += slots {
			ready := now.Add(bootTime)
			hosts = append(hosts, &idealHost{ready: ready, free: slices.Repeat([]time.Time{ready}, slots)})
			boots++
		}
		billed += time.Duration(len(hosts)) * time.Second
	}
	return boots, billed
}

func TestCostWithoutFaults(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		spec  scale.Spec
		slots int
		push  int // the most steps
	}{
		"declared slots": {scale.Spec{Driver: scale.Driver{ASG: "asg"}}, 4, 24},
		"learned slots":  {scale.Spec{Shape: scale.Shape{Slots: ownSlots}}, 4, 24},
		"single use":     {scale.Spec{SingleUse: true, Shape: scale.Shape{Slots: 1}}, 1, 4},
	} {
		// The margin is for averages, so the demand is the same in each run.
		for seed := range uint64(1 + *histories/25) {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				simulate(t, seed, func(c *cluster) {
					random := rand.New(rand.NewPCG(seed, 3))
					tc.spec.Max = 12
					tc.spec.Idle = 2 * time.Minute
					g := c.group("g", tc.spec)
					p := watchProgress(g)
					c.submit("a", 1, time.Second, ci.Step{})
					for range min(4+*histories, 40) {
						elapse(time.Duration(50+random.IntN(300)) * time.Second)
						c.locked(func() { g.edit(func(*scale.Spec) {}) })
						c.push(random, tc.push, ci.Step{})
					}
					p.awaitRest(tc.spec.Idle)
					c.locked(func() { g.expectIdealCost(tc.slots) })
				})
			})
		}
	}
}

func (c *cloud) expectIdealCost(slots int) {
	boots, billed := idealCost(c.steps, c.spec, slots)
	bootRatio := float64(c.created) / float64(boots)
	hourRatio := c.billed.Hours() / billed.Hours()
	c.t.Logf("%.2fx the ideal boots, %.2fx the ideal host-hours", bootRatio, hourRatio)
	if max(bootRatio, hourRatio) > costMargin {
		c.t.Errorf("cost: %d boots and %s, but the ideal is %d and %s", c.created, c.billed, boots, billed)
	}
}

// A permanent fault must end in backoff, with a visible problem.
func TestCostOfPermanentFaults(t *testing.T) {
	t.Parallel()
	first := testkit.Seed(t)
	for i, in := range inputs {
		if !in.blocks || !sampled(first, i, 4) {
			continue
		}
		for history := range uint64(1 + *histories/25) {
			t.Run(fmt.Sprint(in.name, "/", history), func(t *testing.T) {
				simulate(t, first+history, func(c *cluster) {
					g := c.groupFor(rand.New(rand.NewPCG(first+history, uint64(i))), in)
					p := watchProgress(g)
					before := 0
					c.locked(func() {
						p.calm = time.Now().Add(time.Hour)
						in.begin(g)
						for _, name := range g.names() {
							g.powerOff(g.existing[name], 0)
						}
						before = g.created
					})
					run := c.submit("a", 1, time.Minute, demanding)
					elapse(30 * time.Minute)
					c.locked(func() { g.expectBackoff(run, g.created-before) })
				})
			})
		}
	}
}

// expectBackoff allows the starts that pauses from ten seconds to ten minutes leave in half an hour.
func (c *cloud) expectBackoff(run ci.RunID, boots int) {
	limit := 9
	if c.outage {
		limit = 4 + c.spec.Min
	}
	if c.spec.ASG != "" && !c.outage { // it replaces a vanished instance before the scaler can know
		limit *= 2
	}
	if boots > limit {
		c.t.Errorf("cost: one step has caused %d boots, want at most %d\n%s", boots, limit, c.describe())
	}
	waits := !c.store.View().Run(run).State.Terminal()
	if waits && c.scaling().Problem(c.scaling().Group(c.key)) == "" {
		c.t.Errorf("progress: the step waits, and its group shows no problem\n%s", c.describe())
	}
}
