package supervisor

import (
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/shared/wire"
)

// journalRetryTimeout is how long an attempt retries failed journal writes. They fail if the disk is broken,
// or is full with its reserve used up.
const journalRetryTimeout = 30 * time.Second

// continueWithoutJournal reports whether a transition may take effect although its journal write failed. It
// returns false for the first journalRetryTimeout, so the worker retries. After that it allows the
// transitions to stopping, ended and shipped, but never to started: prepare rejects the attempt instead. This
// is safe because a restarted agent would resume at the older stage, find either the exit or nothing in the
// runtime, and send a report that the coordinator ignores as late.
//
// An attempt that ends before its start does not wait. A restarted agent would find it in taken, and the
// coordinator would refuse its accept.
func (w *worker) continueWithoutJournal(to Stage, cause error) bool {
	if w.entry.Stage == StageTaken && to == StageEnded {
		w.logger.Error("an attempt ends without the journal", "error", cause)
		return true
	}
	if w.journalFailedAt.IsZero() {
		w.journalFailedAt = time.Now()
		w.updateProgress(func(p *wire.Progress) {
			if p.State != 0 {
				p.Note = fmt.Sprintf("cannot write the agent's journal to disk: %v", cause)
			}
		})
	}
	if !w.journalTimedOut() || to == StageTaken || to == StageStarted {
		return false
	}
	w.logger.Error("an attempt continues without the journal", "to", to, "error", cause)
	return true
}

// journalTimedOut reports whether journal writes have been failing for journalRetryTimeout.
func (w *worker) journalTimedOut() bool {
	return !w.journalFailedAt.IsZero() && time.Since(w.journalFailedAt) >= journalRetryTimeout
}
