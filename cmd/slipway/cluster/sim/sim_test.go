// Package sim runs the real parts of a cluster in virtual time: three members of
// consensus over hashicorp/raft, engine, scheduler and dispatch, and agents'
// sessions and supervisors, over a network, disks and an engine of containers in
// memory, while a seeded schedule cuts, freezes and kills them.
package sim

import (
	"flag"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

var (
	hours   = flag.Float64("hours", 1, "how long the faults continue, in virtual hours")
	logFile = flag.String("simlog", "", "file for the log of all processes, for when something fails")
)

func TestMain(m *testing.M) {
	if flag.Parse(); testing.Short() {
		*hours /= 6
	}
	needs.NoLeaks(m)
}

// tight are timings as close together as a configuration may say them: the margin
// between the end of a step and its loss is the smallest that is allowed.
func tight() times {
	t := times{
		heartbeat: 1500 * time.Millisecond, suspect: 4 * sec, checkpoint: 5 * sec, lostAfter: 30 * sec,
		fencing: ci.Fencing{SelfFence: 10 * sec, Grace: 2 * sec},
	}
	t.fencing.LostAfter = t.fencing.Least() + 100*time.Millisecond
	return t
}

// TestAnHourOfFaults is the whole of it.
//
//test:core
//test:norace // the shorter simulations use the race detector
//test:long
func TestAnHourOfFaults(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	seed := testkit.Seed(t)
	s := shape{seed: seed, agents: 4, times: tight(), faults: slices.Concat(coordinatorFaults, agentFaults, hostFaults)}
	s.delay = []time.Duration{0, 2 * time.Millisecond, 10 * time.Millisecond}[seed%3]
	began := time.Now()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, s)
		w.tasks.Go("people", w.people.run)
		w.tasks.Go("sample", w.check.sample)
		made := w.trouble(time.Duration(*hours * float64(time.Hour)))
		w.people.enough()
		faulty := w.now()
		if !w.failed() {
			w.check.settle(15 * time.Minute)
		}
		w.report(made, faulty)
		w.end()
		w.judge()
	})
	t.Logf("%s of wall time", time.Since(began).Round(time.Millisecond))
}

// report prints figures.
func (w *world) report(made map[string]int, faulty time.Duration) {
	n := 0
	for _, c := range made {
		n += c
	}
	w.people.mu.Lock()
	defer w.people.mu.Unlock()
	index, term, ends := uint64(0), uint64(0), map[string]int{}
	if l := w.leader(); l != nil {
		index, term = l.up().node.Index(), l.up().node.Stats().Term
		l.up().store.View().RunsDesc("", func(r *ci.Run) bool {
			for _, s := range r.Steps {
				for _, a := range s.Attempts {
					ends[strings.Trim(a.State.String()+" "+string(a.Reason), " ")]++
				}
			}
			return true
		})
	}
	w.t.Logf("%s between hosts; virtual time %s, of it %s with faults; %d faults of %d kinds, term %d, log index %d, %d looks at the state, %d pairs of states compared",
		w.shape.delay, w.now().Round(time.Second), faulty.Round(time.Second), n, len(made), term, index, w.check.looks, w.check.compared)
	w.t.Logf("%d runs acknowledged in %d calls, %d times user code began, at most %d attempts of one step at once; attempts: %v",
		len(w.people.acked), w.people.tries, w.record.begun, w.record.worst, ends)
}

// judge fails the test when a promise was broken.
func (w *world) judge() {
	if !w.failed() {
		return
	}
	last := w.trace[max(0, len(w.trace)-60):]
	w.t.Errorf("seed %d: %s\n\nthe last events:\n%s", w.shape.seed, strings.Join(w.failures, "\n"), strings.Join(last, "\n"))
}

// sleep lets virtual time pass: everybody else works meanwhile.
func sleep(d time.Duration) { time.Sleep(d) }
