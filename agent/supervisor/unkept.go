package supervisor

import (
	"fmt"
	"time"
)

// keepTrying is how long an attempt waits for a journal that takes nothing: the disk
// is full and the reserve is gone, or the disk is broken.
const keepTrying = 30 * time.Second

// goesOn decides what becomes of a move that could not be journalled. At first it is
// tried again. After keepTrying the attempt goes on without, towards its end only: a
// new agent would then begin at the stage that stands in the journal, where
// the runtime knows the exit or nothing any more, and its report comes late.
//
//	journal refuses --> tried again --30 s--> to started: rejected, nothing has run
//	                                     +--> to stopping, ended, shipped: on without
//
// An attempt that ends before its start does not wait: a new agent would find it taken, and
// its accept would be refused.
func (w *worker) goesOn(to Stage, why error) bool {
	if w.entry.Stage == StageTaken && to == StageEnded {
		w.rlog.Error("an attempt ends without the journal", "error", why)
		return true
	}
	if w.unkept.IsZero() {
		w.unkept = time.Now()
		w.tell(func(p *Progress) {
			if p.State != 0 {
				p.Note = fmt.Sprintf("the agent's disk does not take its journal: %v", why)
			}
		})
	}
	if !w.journalLost() || to == StageTaken || to == StageStarted {
		return false
	}
	w.rlog.Error("an attempt continues without the journal", "to", to, "error", why)
	return true
}

// journalLost tells whether the journal has taken nothing for long.
func (w *worker) journalLost() bool {
	return !w.unkept.IsZero() && time.Since(w.unkept) >= keepTrying
}
