package archive

import (
	"context"
	"errors"
	"hash/maphash"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// auditInterval is how often the leader checks that the index is still in the bucket.
const auditInterval = 10 * time.Minute

// KeepIndex completes the index of archived runs, and repairs it until ctx ends. It runs once in each term, because
// an earlier leader may have archived runs without indexing them.
func (k *Keeper) KeepIndex(ctx context.Context) error {
	for {
		pause := auditInterval
		err := k.completeIndex(ctx)
		if err != nil && ctx.Err() == nil {
			k.Log.WarnContext(ctx, "cannot complete the index of archived runs; lookups read each run until then", "error", err)
			pause = retry
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause):
		}
	}
}

func (k *Keeper) completeIndex(ctx context.Context) error {
	now, token, err := k.index.audit(ctx, k.Archive)
	if err != nil || now.Complete {
		return err
	}
	indexed, err := k.indexedRuns(ctx)
	for _, tenant := range state.ArchivedTenants(k.Source.View()) {
		if err == nil {
			err = k.backfill(ctx, tenant, indexed)
		}
	}
	if err == nil {
		err = k.index.markComplete(ctx, k.Archive, token)
	}
	if errors.Is(err, errNoIndex) {
		k.index.discard(token)
	}
	return err
}

// runSet holds hashes of run IDs, which take a fifth of the memory.
type runSet struct {
	seed   maphash.Seed
	hashes map[uint64]struct{}
}

func (s runSet) add(run ci.RunID) { s.hashes[maphash.String(s.seed, string(run))] = struct{}{} }

func (s runSet) has(run ci.RunID) bool {
	_, ok := s.hashes[maphash.String(s.seed, string(run))]
	return ok
}

// indexedRuns returns the runs that the index has. Its segments must not be merged meanwhile.
func (k *Keeper) indexedRuns(ctx context.Context) (runSet, error) {
	k.index.mu.Lock()
	defer k.index.mu.Unlock()
	indexed := runSet{maphash.MakeSeed(), map[uint64]struct{}{}}
	for _, ref := range k.index.head.Segments {
		s, err := k.Archive.segment(ctx, ref.Name)
		if err != nil {
			return runSet{}, err
		}
		for e := range s.all() {
			indexed.add(e.run())
		}
	}
	return indexed, nil
}

// backfill indexes each of a tenant's runs that has a mark and no entry.
func (k *Keeper) backfill(ctx context.Context, tenant ci.TenantID, indexed runSet) error {
	return k.Archive.eachPage(ctx, logpath.RunMarks(k.Archive.root, tenant), func(runs []string) error {
		runs = slices.DeleteFunc(runs, func(run string) bool { return !id.Valid(run) || indexed.has(ci.RunID(run)) })
		if len(runs) == 0 {
			return nil
		}
		entries := make([]entry, len(runs))
		g, reading := errgroup.WithContext(ctx)
		g.SetLimit(together)
		for i, run := range runs {
			g.Go(func() (err error) {
				entries[i], err = k.readEntry(reading, place{tenant, ci.RunID(run)})
				return err
			})
		}
		err := g.Wait()
		if err != nil {
			return err
		}
		return k.index.add(ctx, k.Archive, entries)
	})
}

func (k *Keeper) readEntry(ctx context.Context, p place) (entry, error) {
	r, err := k.Archive.Run(ctx, p.tenant, p.run)
	switch {
	case err == nil:
		return entryOf(r), nil
	case isOutage(ctx, err):
		return "", err
	case ci.KindOf(err) == ci.NotFound: // a lifecycle rule has deleted the record before its mark
		return newEntry(p, ""), nil
	}
	k.Log.WarnContext(ctx, "cannot index an archived run; each lookup that reaches it will fail", "run", p.run, "error", err)
	return newEntry(p, anyCommit), nil
}
