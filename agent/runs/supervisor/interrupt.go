package supervisor

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// A worker can be blocked in a call that no context ends, such as a write to a hung disk. An
// interruption therefore does not depend on it: it makes sure that the step will never start,
// and then reports the rejection itself. The worker cleans up once its call returns.

const (
	// ownReportWait is how long an interrupted worker gets to report by itself, with its log.
	ownReportWait = 3 * time.Second
	// startTimeout bounds the start of a step on an engine that answers other requests.
	startTimeout = 5 * time.Minute
)

// Health connects a supervisor to the checks of its host.
type Health interface {
	// Admit returns the fault that keeps a new attempt from this host, or nil.
	Admit(ctx context.Context) error
	// ProbeDisk returns an error if the agent's disk refuses writes now, unless it is only full.
	ProbeDisk() error
	// StepFailed reports that an attempt has failed, timed out, or was lost or rejected. It must not block.
	StepFailed()
}

// launch decides between the start of a step and its interruption.
type launch struct {
	mu sync.Mutex
	// prevent is nil until the start begins. It then tries to abort the start, and reports whether it did.
	prevent   func() bool
	rejection *Outcome // set by an interruption
}

// begin reports whether the step may start.
func (l *launch) begin(prevent func() bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rejection != nil {
		return false
	}
	l.prevent = prevent
	return true
}

// commit disallows further interruptions. It returns false if the step was already interrupted.
func (l *launch) commit() bool { return l.begin(func() bool { return false }) }

// reject reports whether o is now the attempt's outcome.
func (l *launch) reject(o Outcome) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rejection != nil {
		return false
	}
	if l.prevent != nil && !l.prevent() {
		return false
	}
	l.rejection = &o
	return true
}

func (l *launch) rejected() *Outcome {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rejection
}

// NeedsEngine reports whether the attempt depends on the host's Docker engine.
func NeedsEngine(a *wire.Assignment) bool {
	mode := dockerMode(a)
	return executorOf(&a.Step) == ci.ExecutorDocker || mode.Reaches() || mode == ci.DockerPrivate
}

// RejectUnstarted rejects each attempt that has not started and for which fault returns an
// error. It does not block, and neither may fault.
func (s *Supervisor) RejectUnstarted(fault func(*wire.Assignment) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tasks == nil {
		return
	}
	for _, w := range s.workers {
		cause := fault(&w.assigned)
		if cause != nil {
			w.interrupt(s.tasks.Go, cause)
		}
	}
}

// interrupt rejects the attempt in a new task, unless its step may have started.
func (w *worker) interrupt(spawn func(string, func(context.Context)) bool, cause error) {
	want, _ := w.currentWant()
	if want != ci.WantRun || w.interrupted.Swap(true) {
		return
	}
	spawn("interrupt attempt "+string(w.id), func(ctx context.Context) {
		o := Outcome{State: ci.AttemptRejected, Reason: ci.ReasonInfra, Message: truncateText(cause.Error(), maxMessage), FinishedAt: time.Now()}
		if !w.launch.reject(o) {
			return
		}
		w.setWant(ci.WantCancel, ci.ReasonInfra)
		select {
		case <-w.reported:
		case <-ctx.Done():
		case <-time.After(ownReportWait):
			// It fails only when the agent stops. The next one finds the attempt in the journal.
			_ = w.send(ctx, wire.Report{
				Attempt: w.id, Fence: w.assigned.Fence, Phase: wire.PhaseRejected, Reason: o.Reason, Message: o.Message, FinishedAt: o.FinishedAt,
			})
		}
	})
}

// beginStart reports whether the step may start, and limits the time that this may take.
func (w *worker) beginStart() (done func(), ok bool) {
	handle := w.entry.Handle
	containers := w.containers(&w.entry.Assignment)
	if !w.launch.begin(func() bool { return containers != nil && containers.PreventStart(handle) }) {
		return nil, false
	}
	timer := time.AfterFunc(startTimeout, func() {
		w.interrupt(w.tasks.Go, fmt.Errorf("the step's container has not started within %s", startTimeout))
	})
	return func() { timer.Stop() }, true
}

// unstartedOutcome returns the outcome of an attempt that was stopped before its step started.
func (w *worker) unstartedOutcome() Outcome {
	rejection := w.launch.rejected()
	if rejection == nil {
		return canceledOutcome(w.currentWant())
	}
	w.log.Say("cannot start: %s", rejection.Message)
	return *rejection
}

// admit returns the host's fault that keeps the attempt from being prepared, or nil.
func (w *worker) admit(ctx context.Context) error {
	if w.sup.deps.Health == nil {
		return nil
	}
	err := w.sup.deps.Health.Admit(ctx)
	if err != nil {
		return fmt.Errorf("this host is unhealthy: %w", err)
	}
	return nil
}

// attributeToFaultyDisk turns a non-zero exit into a lost attempt if the disk no longer accepts writes.
func (w *worker) attributeToFaultyDisk(o *Outcome) {
	if w.sup.deps.Health == nil || o.Reason != ci.ReasonExitCode {
		return
	}
	fault := w.sup.deps.Health.ProbeDisk()
	if fault != nil {
		*o = Outcome{State: ci.AttemptLost, Reason: ci.ReasonInfra, Message: fmt.Sprintf("the host's disk failed (%v); %s", fault, o.Message)}
	}
}

// noteFailure triggers the host's checks after an outcome that the host may have caused.
func (w *worker) noteFailure(o *Outcome) {
	failed := o.State != ci.AttemptSucceeded && o.State != ci.AttemptCanceled
	if failed && w.sup.deps.Health != nil {
		w.sup.deps.Health.StepFailed()
	}
}
