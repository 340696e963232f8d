package usage

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// batch is the number of runs that are recorded together.
	batch = 250
	// largeWrite is the number of entries above which writers take turns. Rewriting an entry takes about 1 KiB of memory.
	largeWrite = 5000
)

// tenant is what the leader remembers of a tenant during one term.
type tenant struct {
	store
	cfg *Config
	// writing is a lock that only avoids duplicate work.
	writing chan struct{}
	// writingLarge is the History's lock for large writes. It is taken after writing.
	writingLarge chan struct{}

	mu         sync.Mutex
	recorded   map[ci.RunID]uint64 // the index at which a run of the state was recorded
	checkpoint *checkpoint         // nil until it is loaded
	saved      checkpoint
}

// scope says how much of what seems to be recorded is recorded again.
type scope int

const (
	changedRuns scope = iota // of the state
	allRuns
	allRunsAndReports
)

func (t *tenant) changed(runs []*ci.Run) (changed []*ci.Run) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range runs {
		index, known := t.recorded[r.ID]
		if !known || index != r.Index {
			changed = append(changed, r)
		}
	}
	return changed
}

func (t *tenant) forgetArchived() {
	v := t.cfg.View()
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.recorded, func(run ci.RunID, _ uint64) bool { return v.Run(run) == nil })
}

func (t *tenant) record(ctx context.Context, runs []*ci.Run, sc scope) error {
	if sc == changedRuns {
		runs = t.changed(runs)
	}
	for part := range slices.Chunk(runs, batch) {
		err := t.recordBatch(ctx, part, sc)
		if err != nil {
			return err
		}
	}
	return nil
}

func (t *tenant) recordBatch(ctx context.Context, runs []*ci.Run, sc scope) error {
	select {
	case t.writing <- struct{}{}:
		defer func() { <-t.writing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if sc == changedRuns {
		runs = t.changed(runs) // the previous holder of the lock may have recorded them
	}
	w := &writer{tenant: t, stored: map[string]*storedDay{}, added: ledgers{}}
	defer w.release()
	v := t.cfg.View()
	for _, r := range runs {
		w.added.addAttempts(v, r)
	}
	unavailable, err := w.addTests(ctx, runs, sc)
	if err == nil {
		err = w.commit(ctx)
	}
	if err != nil || sc != changedRuns {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range runs {
		if !unavailable[r.ID] {
			t.recorded[r.ID] = r.Index
		}
	}
	return nil
}

// writer adds the entries of one batch to their days.
type writer struct {
	*tenant
	stored map[string]*storedDay
	added  ledgers

	loaded int  // the entries of the days that it has loaded
	large  bool // it holds writingLarge
}

// reserve waits until the writer may load more entries, so that only one tenant's large days are in memory.
func (w *writer) reserve(ctx context.Context, entries int) error {
	w.loaded += entries
	if w.large || w.loaded <= largeWrite {
		return nil
	}
	select {
	case w.writingLarge <- struct{}{}:
		w.large = true
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (w *writer) release() {
	if w.large {
		<-w.writingLarge
	}
}

func (w *writer) day(ctx context.Context, day string) (*storedDay, error) {
	if w.stored[day] != nil {
		return w.stored[day], nil
	}
	known, err := w.loadCheckpoint(ctx) // first, so that it is not newer than the day
	if err != nil {
		return nil, err
	}
	err = w.reserve(ctx, known.Days[day].Entries)
	if err != nil {
		return nil, err
	}
	d, err := w.load(ctx, day)
	if err != nil {
		return nil, err
	}
	w.stored[day] = d
	return d, nil
}

func (w *writer) commit(ctx context.Context) error {
	for _, day := range slices.Sorted(maps.Keys(w.added)) {
		d, err := w.day(ctx, day)
		if err != nil {
			return err
		}
		changed := d.merge(w.added[day])
		if changed || len(d.merged) > 1 {
			err = w.replace(ctx, d)
		}
		if err != nil {
			return err
		}
		w.edit(func(c *checkpoint) {
			complete := c.advance(d)
			if !complete {
				c.Shrunk[day] = true
			}
		})
		delete(w.stored, day)
	}
	return nil
}
