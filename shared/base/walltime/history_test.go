package walltime

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

const (
	interval = 5 * time.Second
	day      = 24 * time.Hour
)

// clock is a wall clock that is read in every interval.
type clock struct {
	History
	steady, ahead time.Duration
}

func newClock() *clock {
	c := &clock{History: NewHistory(interval)}
	c.pass(interval)
	return c
}

func (c *clock) now() time.Time {
	return time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC).Add(c.steady + c.ahead)
}

func (c *clock) pass(d time.Duration) {
	for range d / interval {
		c.steady += interval
		c.History, _ = c.Observe(c.now(), c.steady)
	}
}

// Within SettleTime of a jump that is then undone, a period has the length that a clock without jumps would give.
func TestPeriodsIgnoreJumps(t *testing.T) {
	seed := testkit.Seed(t)
	rnd := rand.New(rand.NewPCG(seed, 0))
	for round := range 200 {
		type event struct {
			wall   time.Time
			steady time.Duration
		}
		c := newClock()
		var events []event
		jump := time.Hour + time.Duration(rnd.Int64N(int64(400*day)))
		if rnd.IntN(2) == 0 {
			jump = -jump
		}
		for _, c.ahead = range []time.Duration{0, jump, 0} {
			for range 1 + rnd.IntN(5) {
				for _, e := range events { // at first, the history has not read the clock since the jump
					got, want := c.Since(e.wall, c.now()), c.steady-e.steady
					if (got - want).Abs() > interval {
						t.Fatalf("round %d: %s ahead after a jump of %s, a period of %s has %s", round, c.ahead, jump, want, got)
					}
				}
				c.pass(interval * time.Duration(1+rnd.IntN(30)))
				events = append(events, event{c.now(), c.steady})
			}
		}
	}
}

func TestForwardJumpCountsOnceItHasSettled(t *testing.T) {
	c := newClock()
	before := c.now()
	c.ahead = 3 * day
	if lead := c.now().Sub(c.Settled(c.now())); lead < c.ahead-interval {
		t.Errorf("before the next reading, the lead is %s", lead)
	}
	c.pass(SettleTime)
	if lead, age := c.now().Sub(c.Settled(c.now())), c.Since(before, c.now()); lead != c.ahead || age != SettleTime {
		t.Errorf("just before the jump has settled, the lead is %s and the age %s", lead, age)
	}
	c.pass(interval)
	if settled, start := c.Settled(c.now()), c.Start(before, c.now()); !settled.Equal(c.now()) || !start.Equal(before) {
		t.Errorf("afterwards, %s is settled at %s, and %s starts at %s", settled, c.now(), before, start)
	}
}

func TestFutureTimeOfUnknownOriginIsAsLateAsPossible(t *testing.T) {
	c := newClock()
	first := c.now()
	c.pass(time.Minute)
	if got := c.Past(c.now().Add(day), c.now()); !got.Equal(first) {
		t.Errorf("a time from before the history is dated %s, want %s", got, first)
	}
	c.ahead = 2 * day
	c.pass(time.Minute)
	computed := c.now().Add(-day)
	c.ahead = 0
	c.pass(time.Minute)
	if age := c.Since(computed, c.now()); age > time.Minute {
		t.Errorf("a time that the clock has skipped is %s old", age)
	}
}

func TestLaterFollowsTheOrderOfEvents(t *testing.T) {
	c := newClock()
	c.ahead = day
	c.pass(time.Minute)
	first := c.now()
	c.ahead = 0
	c.pass(time.Minute)
	if second := c.now(); !c.Later(second, first) || c.Later(first, second) {
		t.Errorf("%s was stored after %s", second, first)
	}
}

func TestZeroHistoryChangesNoTime(t *testing.T) {
	var h History
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	h, _ = h.Observe(now.Add(day), 0)
	h, step := h.Observe(now, interval)
	future := now.Add(day)
	if step != 0 || !h.Start(future, now).Equal(future) || !h.Settled(future).Equal(future) {
		t.Errorf("the history is %+v", h)
	}
}
