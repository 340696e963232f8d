package supervisor

import (
	"errors"
	"regexp"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// checkAdmission returns an error if the attempt needs host access that it lacks, belongs to a tenant that
// this agent does not serve, or arrives while disk space is low. The coordinator may have assigned it before
// it learned of the disk's state.
func (w *worker) checkAdmission() error {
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

// attributeToFullDisk changes a failure's reason to ReasonDiskFull if a full disk explains it. The exit code
// of a command that could not write does not show the cause.
func (w *worker) attributeToFullDisk(o *Outcome) {
	d := w.sup.deps.Disk
	failed := o.State == ci.AttemptFailed && o.Reason == ci.ReasonExitCode
	// On a full disk, even the init cannot record the exit.
	unknown := o.State == ci.AttemptLost && o.Reason == ci.ReasonInfra
	if d == nil || o.Reason != ci.ReasonDiskFull && !failed && !unknown {
		return
	}
	full := d.Full()
	if full == "" {
		// Programs such as compilers delete their files before they exit, so the disk may have space again.
		if was := d.Filled(w.entry.StartedAt); was != "" && w.logShowsFullDisk() {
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

// noSpacePattern matches the errors that programs print on a full disk. If the disk cannot hold that message
// either, the log has a note about the missing output instead.
var noSpacePattern = lazyregexp.New(`(?i)no space left on device|disk quota exceeded|` + regexp.QuoteMeta(runtime.OutputLostText))

// logTailRecords is how many records logShowsFullDisk searches.
const logTailRecords = 100

// logShowsFullDisk reports whether the end of the step's log mentions a full disk.
func (w *worker) logShowsFullDisk() bool {
	text := map[logpath.Stream][]byte{}
	for _, r := range w.log.Last(logTailRecords) { // a line may span several records
		text[r.Stream] = r.AppendText(text[r.Stream])
	}
	return noSpacePattern.Match(text[logpath.Stdout]) || noSpacePattern.Match(text[logpath.Stderr]) || noSpacePattern.Match(text[logpath.System])
}
