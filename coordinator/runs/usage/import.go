package usage

import (
	"context"
	"path"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const (
	// importEvery bounds what the next leader has to read.
	importEvery = 6 * time.Hour
	// clockSkew exceeds the 15 minutes by which S3 lets a client's clock differ from its own.
	clockSkew = 30 * time.Minute
)

// catchUp records the runs that were archived after the checkpoint, if that is due.
func (h *History) catchUp(ctx context.Context, t *tenant) error {
	known, err := t.loadCheckpoint(ctx)
	if err != nil {
		return err
	}
	if !h.archiveUnread(t.tenant) && time.Since(time.Unix(known.Imported, 0)) < importEvery {
		return nil
	}
	return h.importArchive(ctx, t, allRuns, func(int) {})
}

// importArchive records archived runs: every one for a rebuild, and otherwise those that the checkpoint does not cover.
func (h *History) importArchive(ctx context.Context, t *tenant, sc scope, progress func(runs int)) error {
	known, err := t.loadCheckpoint(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	since := time.Unix(known.Imported, 0).Add(-clockSkew)
	unreadable := map[ci.RunID]bool{}
	err = eachPage(ctx, t.bucket, logpath.RunMarks(h.cfg.Root, t.tenant), "", func(marks []objectstore.Object) error {
		var due []ci.RunID
		for _, mark := range marks {
			run := ci.RunID(path.Base(mark.Key))
			wanted := sc == allRunsAndReports || mark.ModTime.After(since) || known.Unreadable[run]
			if wanted && id.Valid(string(run)) {
				due = append(due, run)
			}
		}
		for part := range slices.Chunk(due, batch) {
			runs, err := t.readArchived(ctx, part, unreadable)
			if err == nil {
				err = t.record(ctx, runs, sc)
			}
			if err != nil {
				return err
			}
			progress(len(runs))
		}
		return nil
	})
	if err != nil {
		return err
	}
	t.edit(func(c *checkpoint) {
		c.Imported = began.Unix()
		c.Unreadable = unreadable
	})
	h.locked(func() { delete(h.unread, t.tenant) })
	return nil
}

// readArchived leaves out the runs that have expired, and those that it adds to unreadable.
func (t *tenant) readArchived(ctx context.Context, ids []ci.RunID, unreadable map[ci.RunID]bool) ([]*ci.Run, error) {
	runs := make([]*ci.Run, len(ids))
	errs := make([]error, len(ids))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for i, run := range ids {
		g.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, callTimeout)
			defer cancel()
			runs[i], errs[i] = t.cfg.Archived(ctx, t.tenant, run)
			if errs[i] != nil && reconcile.Temporary(errs[i]) {
				return errs[i]
			}
			return nil
		})
	}
	err := g.Wait()
	if err != nil {
		return nil, err
	}
	for i, err := range errs {
		if err != nil && ci.KindOf(err) != ci.NotFound {
			unreadable[ids[i]] = true
		}
	}
	return slices.DeleteFunc(runs, func(r *ci.Run) bool { return r == nil }), nil
}
