package ci

import "time"

// OnDisconnect says what becomes of a running step whose agent hears no coordinator.
type OnDisconnect string

// Keep runs on, for as long as it takes; a second attempt may start elsewhere
// meanwhile. Stop ends the step before the coordinators may call it lost, so that
// two attempts of it never run at once.
const (
	DisconnectKeep OnDisconnect = "keep"
	DisconnectStop OnDisconnect = "stop"
)

// Fencing are the times of steps with on_disconnect: stop. Zero fields stand for
// the defaults.
type Fencing struct {
	// SelfFence is how long after its last acknowledged heartbeat an agent stops
	// such steps; default 60 s.
	SelfFence time.Duration
	// Grace is what they get between SIGTERM and SIGKILL; default 10 s.
	Grace time.Duration
	// LostAfter is the silence after which their attempts are lost; default 90 s.
	LostAfter time.Duration
}

// WithDefaults fills what is zero.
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

// fenceMargin is for what clocks and kernels take.
const fenceMargin = 2 * time.Second

// Least is what LostAfter must exceed, so that a step is over before it is called
// lost even where two clocks run apart by a hundredth.
func (f Fencing) Least() time.Duration {
	return (f.SelfFence+f.Grace)*101/100 + fenceMargin
}

// Check tells when lostAfter would call a step lost that may still be running.
func (f Fencing) Check(lostAfter time.Duration) error {
	if least := f.Least(); lostAfter <= least {
		return FieldErrorf(Invalid, "lost_after",
			"cannot declare steps with on_disconnect: stop lost after %s: their agent stops them only after %s, plus %s of grace; use more than %s",
			lostAfter, f.SelfFence, f.Grace, least)
	}
	return nil
}

// SilenceOf is how long the agent of a step may be silent before its attempt is
// lost: what the step says, else that of its kind.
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
