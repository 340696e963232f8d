package session

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/internal/base/retry"
)

// Coordinator is where one may be called, and how far it is.
type Coordinator struct {
	Addr     string
	Distance Distance
}

// Distance says how a coordinator ranks among those that may be called.
type Distance int

// From near to far. Listed is one of which only a list from earlier days tells:
// it is there for the day on which gossip tells of none.
const (
	SameZone Distance = iota
	OtherZone
	Listed
)

// A coordinator that failed rests: others are tried first, for longer each time
// it fails again, so that an agent does not go back and forth.
const (
	firstRest = 10 * time.Second
	longRest  = 10 * time.Minute
	// goodLine is how long a line must have held for what failed before to be forgotten.
	goodLine = time.Minute
)

// route chooses coordinators: the nearest that did not fail lately, and when all
// did, the one whose failure is longest ago.
type route struct {
	failed map[string]failure
}

type failure struct {
	at    time.Time
	times int
}

func (f failure) rests(now time.Time) bool {
	if f.times == 0 {
		return false
	}
	return now.Sub(f.at) < retry.Backoff{Initial: firstRest, Max: longRest}.Delay(f.times-1)
}

// pick returns the coordinator to try, or none when there is none at all.
func (r *route) pick(all []Coordinator, now time.Time) (Coordinator, bool) {
	if len(all) == 0 {
		return Coordinator{}, false
	}
	order := slices.Clone(all)
	// Equals are tried in any order, or all agents of a zone would meet at one.
	rand.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	slices.SortStableFunc(order, func(a, b Coordinator) int {
		fa, fb := r.failed[a.Addr], r.failed[b.Addr]
		ra, rb := fa.rests(now), fb.rests(now)
		switch {
		case ra && rb:
			return fa.at.Compare(fb.at)
		case ra != rb:
			return cmp.Compare(btoi(ra), btoi(rb))
		default:
			return cmp.Compare(a.Distance, b.Distance)
		}
	})
	return order[0], true
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

// nearer returns a coordinator in the agent's own zone that does not rest, unless
// the one at addr is in it too.
func (r *route) nearer(all []Coordinator, addr string, now time.Time) (Coordinator, bool) {
	for _, c := range all {
		if c.Addr == addr && c.Distance == SameZone {
			return Coordinator{}, false
		}
	}
	near := slices.DeleteFunc(slices.Clone(all), func(c Coordinator) bool {
		return c.Distance != SameZone || r.failed[c.Addr].rests(now)
	})
	return r.pick(near, now)
}

// broke records that a line to addr, or the try to make one, has ended after d.
func (r *route) broke(addr string, d time.Duration, now time.Time) {
	if r.failed == nil {
		r.failed = map[string]failure{}
	}
	f := r.failed[addr]
	if d >= goodLine {
		f.times = 0
	}
	f.times++
	f.at = now
	r.failed[addr] = f
}
