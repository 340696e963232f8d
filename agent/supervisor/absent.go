package supervisor

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// absent is for user code that may run where this agent cannot look: an earlier one has
// started it with an executor that this one has not, or has not yet. It is not lost, or
// another attempt would run beside it, and nobody here can end it: it waits for an agent
// with the executor. A lease is kept while the step is wanted; then its init ends it.
func (w *worker) absent(ctx, wantCtx context.Context, why error) error {
	w.rlog.Error("cannot supervise a step that an earlier agent started: it waits for an agent with its executor", "error", why)
	w.tell(func(p *Progress) {
		p.State, p.StartedAt, p.Note = ci.AttemptRunning, w.entry.StartedAt, "it may be running, but cannot be supervised: "+why.Error()
	})
	if w.leased() && w.entry.Stage == StageStarted {
		if err := w.takeLease(); err != nil {
			w.rlog.Warn("a lease is not renewed", "error", err)
		}
	}
	<-wantCtx.Done() // which ends with ctx
	w.leaveLease()
	<-ctx.Done()
	return context.Cause(ctx)
}

// Left reports whether an earlier agent over dir has left attempts that only an agent with
// the executor can look after.
func Left(dir, executor string, log *slog.Logger) (bool, error) {
	journal := Journal{dir: filepath.Join(dir, "journal"), log: log}
	entries, err := journal.Load()
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return slices.ContainsFunc(entries, func(e Entry) bool { return executorOf(&e.Assignment.Step) == executor }), err
}
