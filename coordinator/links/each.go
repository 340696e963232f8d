package links

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/lifecycle"
)

// Pass does the work that is due for one link, and returns when to be called again at the latest.
type Pass func(ctx context.Context) time.Time

// Each runs a loop for every link until ctx ends. A loop calls the link's Pass at the time
// that it asked for, when the link changes, and when table changes while busy is true.
func Each(ctx context.Context, store Store, table string, busy func(*state.View, ci.RepoID) bool, start func(ci.RepoID) Pass) error {
	return EachOf(ctx, store, []string{table}, busy, start)
}

// EachOf is Each for changes of any of several tables.
func EachOf(ctx context.Context, store Store, tables []string, busy func(*state.View, ci.RepoID) bool, start func(ci.RepoID) Pass) error {
	relevant := func(table string) bool { return table == state.ReposTable || slices.Contains(tables, table) }
	type loop struct {
		repo *ci.Repo
		wake chan struct{}
		stop context.CancelFunc
	}
	watch, tasks, loops := store.Watch(), lifecycle.NewTasks(ctx), map[ci.RepoID]*loop{}
	defer watch.Close()
	for {
		select {
		case <-ctx.Done():
			return tasks.Stop()
		case <-tasks.Failed():
			return errors.Join(errors.New("the loop of a linked repository failed"), tasks.Stop())
		case <-watch.C():
		}
		if c := watch.Changed(); !c.All && !slices.ContainsFunc(c.Tables, relevant) {
			continue
		}
		v := store.View()
		for id, l := range loops {
			if v.Repo(id) == nil {
				l.stop()
				delete(loops, id)
			}
		}
		for _, r := range v.Repos() {
			l := loops[r.ID]
			if l == nil {
				own, stop := context.WithCancel(ctx)
				l = &loop{wake: make(chan struct{}, 1), stop: stop}
				loops[r.ID] = l
				tasks.Go(r.String(), func(tasks context.Context) {
					defer context.AfterFunc(tasks, stop)()
					repeat(own, l.wake, start(r.ID))
				})
			}
			if l.repo != r || busy(v, r.ID) {
				l.repo = r
				select {
				case l.wake <- struct{}{}:
				default:
				}
			}
		}
	}
}

func repeat(ctx context.Context, wake <-chan struct{}, pass Pass) {
	// Timers stop while a host is suspended, and schedules follow the wall clock.
	const longest = time.Minute
	timer := time.NewTimer(longest)
	defer timer.Stop()
	for ctx.Err() == nil {
		timer.Reset(min(time.Until(pass(ctx)), longest))
		select {
		case <-ctx.Done():
		case <-wake:
		case <-timer.C:
		}
	}
}

// Backoff returns delays that double from a quarter of a second. The zero value is ready.
type Backoff struct{ last time.Duration }

// Next returns the delay after another failure.
func (b *Backoff) Next(limit time.Duration) time.Duration {
	b.last = min(max(2*b.last, 250*time.Millisecond), limit)
	return b.last
}

// Reset starts over after a success.
func (b *Backoff) Reset() { b.last = 0 }
