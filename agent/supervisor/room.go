package supervisor

import (
	"errors"
	"regexp"

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/internal/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/logpath"
)

// room refuses an attempt of a tenant whom this agent does not serve, and one that
// came although the agent says that it takes none: it was assigned before that was
// known.
func (w *worker) room() error {
	if err := checkHostAccess(&w.entry.Assignment); err != nil {
		return err
	}
	if serves := w.sup.deps.Serves; serves != nil {
		if err := serves(w.entry.Assignment.Tenant); err != nil {
			return &runtime.Problem{Reason: ci.ReasonPolicy, Err: err}
		}
	}
	if d := w.sup.deps.Disk; d != nil {
		if why := d.Refuses(); why != "" {
			return &runtime.Problem{Reason: ci.ReasonDiskFull, Err: errors.New(why)}
		}
	}
	return nil
}

// blameDisk says of an outcome what a full disk has to do with it: a command
// that could not write ends with a code of its own, which explains nothing.
func (w *worker) blameDisk(o *Outcome) {
	d := w.sup.deps.Disk
	failed := o.State == ci.AttemptFailed && o.Reason == ci.ReasonExitCode
	// On a full disk not even the init can write down how the code ended.
	unknown := o.State == ci.AttemptLost && o.Reason == ci.ReasonInfra
	if d == nil || o.Reason != ci.ReasonDiskFull && !failed && !unknown {
		return
	}
	full := d.Full()
	if full == "" {
		// Who finds no room often cleans up before it ends, as compilers do.
		if was := d.Filled(w.entry.StartedAt); was != "" && w.saysFull() {
			full = was
		}
	}
	if full != "" {
		if unknown {
			o.State = ci.AttemptFailed
		}
		o.Reason = ci.ReasonDiskFull
		o.Message += "; " + full
	}
}

// noRoom is how programs say that a disk has no room for them. If the disk cannot
// hold that message either, the log has a note about the missing output instead.
var noRoom = lazyregexp.New(`(?i)no space left on device|disk quota exceeded|` + regexp.QuoteMeta(runtime.OutputLostText))

// lastWords is how many lines of a log count as its end.
const lastWords = 100

// saysFull tells whether the step has found a disk full at its end.
func (w *worker) saysFull() bool {
	text := map[logpath.Stream][]byte{}
	for _, r := range w.log.Last(lastWords) { // a line may come in parts
		text[r.Stream] = r.AppendText(text[r.Stream])
	}
	return noRoom.Match(text[logpath.Stdout]) || noRoom.Match(text[logpath.Stderr]) || noRoom.Match(text[logpath.System])
}
