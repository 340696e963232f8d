package ci

import "time"

// OnDisconnect says what happens to a running step when its agent loses contact with the coordinators.
type OnDisconnect string

// DisconnectKeep lets the step continue indefinitely, although a second attempt may start elsewhere. DisconnectStop
// stops it before the coordinators can declare it lost, so that two attempts never run concurrently.
const (
	DisconnectKeep OnDisconnect = "keep"
	DisconnectStop OnDisconnect = "stop"
)

// Fencing holds the timeouts for steps with on_disconnect: stop. A zero field selects its default.
type Fencing struct {
	// SelfFence is how long after its last acknowledged heartbeat an agent stops
	// such steps; default 60 s.
	SelfFence time.Duration
	// Grace is the time between SIGTERM and SIGKILL; default 10 s.
	Grace time.Duration
	// LostAfter is the silence after which their attempts are lost; default 90 s.
	LostAfter time.Duration
}

// WithDefaults returns f with its zero fields set to the defaults.
func (f Fencing) WithDefaults() Fencing {
	if f.SelfFence == 0 {
		f.SelfFence = 60 * time.Second
	}
	if f.Grace == 0 {
		f.Grace = 10 * time.Second
	}
	if f.LostAfter == 0 {
		f.LostAfter = 90 * time.Second
	}
	return f
}

// fenceMargin allows for timer and kernel delays.
const fenceMargin = 2 * time.Second

// Least returns the bound that LostAfter must exceed, so that a step stops before it is declared lost, even with 1%
// clock drift.
func (f Fencing) Least() time.Duration {
	return (f.SelfFence+f.Grace)*101/100 + fenceMargin
}

// Check returns an error if lostAfter could declare a step lost while it is still running.
func (f Fencing) Check(lostAfter time.Duration) error {
	if least := f.Least(); lostAfter <= least {
		return FieldErrorf(Invalid, "lost_after",
			"cannot declare steps with on_disconnect: stop lost after %s: their agent stops them only after %s, plus %s of grace; use more than %s",
			lostAfter, f.SelfFence, f.Grace, least)
	}
	return nil
}

// SilenceOf returns how long the step's agent may be unreachable before the attempt is lost: the step's LostAfter if
// set, and otherwise keep or stop, according to OnDisconnect.
func (s *Step) SilenceOf(keep, stop time.Duration) time.Duration {
	switch {
	case s.LostAfter > 0:
		return s.LostAfter
	case s.OnDisconnect == DisconnectStop:
		return stop
	default:
		return keep
	}
}
