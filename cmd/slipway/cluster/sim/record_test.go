package sim

import (
	"fmt"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// record is what really ran: the marker files of the sim.
type record struct {
	began time.Time
	bad   func(format string, args ...any)

	mu     sync.Mutex
	alive  map[string][]*life // by run and step
	begun  int
	worst  int // of one step at once, those that may
	starts map[ci.AttemptID]int
}

// life is user code of one attempt from its start to its end.
type life struct {
	step, host string
	attempt    ci.AttemptID
	stop       bool // on_disconnect: stop
	from       time.Time
}

func newRecord(bad func(format string, args ...any)) *record {
	return &record{began: time.Now(), bad: bad, alive: map[string][]*life{}, starts: map[ci.AttemptID]int{}}
}

// begin notes a start, and finds the one that must not be (I5, P1).
func (r *record) begin(host string, s runtime.Spec) *life {
	r.mu.Lock()
	defer r.mu.Unlock()
	l := &life{step: fmt.Sprintf("%s/%s", s.Run, s.Step), host: host, attempt: s.Attempt, stop: s.Lease != "", from: time.Now()}
	r.begun++
	if r.starts[s.Attempt]++; r.starts[s.Attempt] > 1 {
		r.bad("P1: the code of attempt %s was started twice", s.Attempt)
	}
	for _, o := range r.alive[l.step] {
		if l.stop || o.stop {
			r.bad("I5: two attempts of %s (on_disconnect: stop) run at once: %s on %s since %s, %s on %s from now on",
				l.step, o.attempt, o.host, o.from.Sub(r.began), l.attempt, l.host)
		}
	}
	r.alive[l.step] = append(r.alive[l.step], l)
	r.worst = max(r.worst, len(r.alive[l.step]))
	return l
}

// end notes an end; nil is code that never ran.
func (r *record) end(l *life) {
	if l == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	left := r.alive[l.step][:0]
	for _, o := range r.alive[l.step] {
		if o != l {
			left = append(left, o)
		}
	}
	if r.alive[l.step] = left; len(left) == 0 {
		delete(r.alive, l.step)
	}
}

// where returns the last attempt of a step that runs, or nil.
func (r *record) where(step string) *life {
	r.mu.Lock()
	defer r.mu.Unlock()
	if all := r.alive[step]; len(all) > 0 {
		return all[len(all)-1]
	}
	return nil
}

// running names what runs.
func (r *record) running() (all []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, ls := range r.alive {
		for _, l := range ls {
			all = append(all, fmt.Sprintf("%s %s on %s", l.step, l.attempt, l.host))
		}
	}
	return all
}
