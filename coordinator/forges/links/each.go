package links

import (
	"context"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Pass does the work that is due for one link, and returns when to be called again at the latest.
type Pass func(ctx context.Context) time.Time

// Each runs a loop for every link until ctx ends. A loop calls the link's Pass at the time that it asked for, when
// the link changes, and when one of tables changes while busy is true. The first table names the loop in metrics and logs.
func Each(
	ctx context.Context, loops *reconcile.Monitor, store Store, tables []string,
	busy func(*state.View, ci.RepoID) bool, start func(ci.RepoID) Pass,
) error {
	w := store.Watch()
	defer w.Close()
	tables = append(slices.Clone(tables), state.ReposTable)
	t := &term{store: store, tables: tables, busy: busy, start: start, workers: map[ci.RepoID]*worker{}}
	t.queue = reconcile.New(reconcile.Config[*worker]{
		Name: "links_" + t.tables[0], Warning: "cannot process a linked repository",
		Workers: reconcile.ManyWorkers, MinBackoff: time.Second, MaxBackoff: maxPassInterval,
		Changed: w.C(), Enqueue: func() { t.enqueue(ctx, w.Changed()) },
		Reconcile: t.reconcile,
	})
	return t.queue.Run(ctx, loops)
}

// maxPassInterval bounds the delay between passes: timers stop while a host is suspended,
// and schedules follow the wall clock.
const maxPassInterval = time.Minute

// term is what the loop knows during one term of leadership.
type term struct {
	store   Store
	tables  []string
	busy    func(*state.View, ci.RepoID) bool
	start   func(ci.RepoID) Pass
	queue   *reconcile.Queue[*worker]
	workers map[ci.RepoID]*worker
}

// worker is the key of one link. Its context ends when the repository is unlinked.
type worker struct {
	id   ci.RepoID
	ctx  context.Context
	stop context.CancelFunc

	repo *ci.Repo // as enqueue last saw it
	pass Pass     // belongs to reconcile
}

// String names the link in the log.
func (w *worker) String() string { return string(w.id) }

// enqueue adds the links that a change concerns.
func (t *term) enqueue(ctx context.Context, c state.Changes) {
	if !c.All && !slices.ContainsFunc(c.Tables, func(table string) bool { return slices.Contains(t.tables, table) }) {
		return
	}
	v := t.store.View()
	for id, w := range t.workers {
		if v.Repo(id) == nil {
			w.stop()
			delete(t.workers, id)
		}
	}
	for _, r := range v.Repos() {
		w := t.workers[r.ID]
		if w == nil {
			w = &worker{id: r.ID}
			w.ctx, w.stop = context.WithCancel(ctx)
			t.workers[r.ID] = w
		}
		if w.repo != r || t.busy(v, r.ID) {
			w.repo = r
			t.queue.Add(w)
		}
	}
}

func (t *term) reconcile(ctx context.Context, w *worker) (reconcile.Result, error) {
	if w.ctx.Err() != nil {
		return reconcile.Done, nil
	}
	defer context.AfterFunc(ctx, w.stop)()
	pass := w.pass
	if pass == nil {
		pass = t.start(w.id)
	}
	w.pass = nil // a pass that panics is replaced, because its state may be inconsistent
	next := pass(w.ctx)
	w.pass = pass
	return reconcile.After(min(time.Until(next), maxPassInterval)), nil
}

// Backoff returns delays that double from a quarter of a second, for the items within a Pass. The zero value is ready.
type Backoff struct{ last time.Duration }

// Next returns the delay after another failure.
func (b *Backoff) Next(limit time.Duration) time.Duration {
	b.last = min(max(2*b.last, 250*time.Millisecond), limit)
	return b.last
}

// Reset starts over after a success.
func (b *Backoff) Reset() { b.last = 0 }
