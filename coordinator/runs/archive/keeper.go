package archive

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// batch is how many runs leave with one command.
	batch = 100
	// maxDrop is how many unused workflows leave with one command.
	maxDrop = 1000
	// retry is the pause after the bucket has failed. Nothing is lost meanwhile: the
	// state only keeps more than it should.
	retry = 30 * time.Second
	// The pause between two looks is a tenth of the retention within these bounds.
	minPause, maxPause = time.Second, 10 * time.Second
)

// Source is the state as the keeper needs it.
type Source interface{ View() *state.View }

// Keeper moves what is over and old out of the state. One runs, with the leader.
type Keeper struct {
	Archive  *Archive
	Source   Source
	Proposer state.Proposer
	Policy   Policy
	Log      *slog.Logger
	// Recorder, if set, must accept runs before they leave the state.
	Recorder interface {
		Record(context.Context, []*ci.Run) error
	}

	index indexWriter
}

// Run moves until ctx ends.
func (k *Keeper) Run(ctx context.Context) error {
	for {
		more, err := k.pass(ctx)
		pause := min(max(k.Policy.Runs/10, minPause), maxPause)
		switch {
		case err != nil && ctx.Err() == nil:
			k.Log.WarnContext(ctx, "cannot move old runs or audit entries into the bucket; they stay in the state, trying again", "error", err)
			pause = retry
		case more:
			pause = 0
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause):
		}
	}
}

// pass moves some of what is due, the oldest first, and reports whether there may
// be more. It knows nothing of earlier passes: whoever led before may have written
// the same, and may have got as far as any line of it.
func (k *Keeper) pass(ctx context.Context) (more bool, err error) {
	v, now := k.Source.View(), time.Now()
	runs, piece := k.Policy.runs(v, now, batch), k.Policy.audit(v, now)
	err = errors.Join(k.runs(ctx, runs), k.audit(ctx, v, piece), k.chainAudit(ctx, k.Source.View()))
	err = errors.Join(err, k.workflows(ctx, v.IdleWorkflows(k.Policy.MaxIdle)))
	return len(runs) == batch || len(piece) > 0, err
}

func (k *Keeper) runs(ctx context.Context, runs []*ci.Run) error {
	if len(runs) == 0 {
		return nil
	}
	if k.Recorder != nil {
		err := k.Recorder.Record(ctx, runs)
		if err != nil {
			return err
		}
	}
	op := &state.ArchiveRuns{Runs: make([]state.ArchivedRun, len(runs))}
	entries := make([]entry, len(runs))
	g, putting := errgroup.WithContext(ctx)
	g.SetLimit(together)
	for i, r := range runs {
		op.Runs[i] = state.ArchivedRun{ID: r.ID, Index: r.Index}
		entries[i] = entryOf(r)
		g.Go(func() error { return k.Archive.put(putting, r) })
	}
	err := g.Wait()
	if err == nil {
		err = k.index.add(ctx, k.Archive, entries)
	}
	if err != nil {
		return err
	}
	return k.propose(ctx, op)
}

func (k *Keeper) audit(ctx context.Context, v *state.View, piece []state.AuditRow) error {
	if len(piece) == 0 {
		return nil
	}
	if err := k.Archive.putAudit(ctx, v, piece); err != nil {
		return err
	}
	return k.propose(ctx, &state.ArchiveAudit{To: piece[len(piece)-1].Key})
}

// workflows drops what no run uses.
func (k *Keeper) workflows(ctx context.Context, idle []string) error {
	if len(idle) == 0 {
		return nil
	}
	return k.propose(ctx, &state.DropWorkflows{Hashes: idle[:min(len(idle), maxDrop)]})
}

func (k *Keeper) propose(ctx context.Context, op state.Op) error {
	_, err := k.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
	return err
}
