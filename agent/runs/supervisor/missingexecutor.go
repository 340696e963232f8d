package supervisor

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// awaitExecutor blocks until ctx ends, for a step that an earlier agent process started with an executor that
// this process lacks. The step may still be running and this process cannot stop it. Reporting it as lost
// could start a second attempt concurrently, so it is left for a later process that has the executor. Its
// lease is renewed until wantCtx ends; the step's init stops it when the lease expires.
func (w *worker) awaitExecutor(ctx, wantCtx context.Context, cause error) error {
	w.logger.Error("cannot supervise a step that an earlier agent started: it waits for an agent with its executor", "error", cause)
	w.updateProgress(func(p *wire.Progress) {
		p.State, p.StartedAt, p.Note = ci.AttemptRunning, w.entry.StartedAt, "it may be running, but cannot be supervised: "+cause.Error()
	})
	if w.leased() && w.entry.Stage == StageStarted {
		if err := w.acquireLease(); err != nil {
			w.logger.Warn("cannot renew a step's lease", "error", err)
		}
	}
	<-wantCtx.Done() // also ends with ctx
	w.releaseLease()
	<-ctx.Done()
	return context.Cause(ctx)
}

// Left reports whether the journal in the agent directory dir has attempts that need the executor.
func Left(dir, executor string, log *slog.Logger) (bool, error) {
	journal := Journal{dir: filepath.Join(dir, "journal"), log: log}
	entries, err := journal.Load()
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return slices.ContainsFunc(entries, func(e Entry) bool { return executorOf(&e.Assignment.Step) == executor }), err
}
