// Package walltime judges stored wall times after a clock has been wrong.
//
// A time that records a past event and lies in the future is invalid: [Future] detects it. A [History] knows how the
// clock has been stepped, and finds when the event took place by the current clock.
package walltime

import "time"

const (
	// Tolerance is how far the current time can lag behind one that the leader has stored, without a wrong clock.
	Tolerance = 30 * time.Second
	// MaxSkew is how far the clocks of two nodes can differ before their certificates fail.
	MaxSkew = 5 * time.Minute
)

// Future reports whether the time of a past event is invalid. Use it on the node that has stored the time.
func Future(t, now time.Time) bool { return t.After(now.Add(Tolerance)) }

// FutureOnAnyNode is Future for a check that refuses a user, and that runs on nodes whose clocks can differ.
func FutureOnAnyNode(t, now time.Time) bool { return t.After(now.Add(MaxSkew)) }
