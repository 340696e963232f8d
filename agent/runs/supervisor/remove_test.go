package supervisor

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// unclosableEndpoints fail to close, so requests may still pass through them.
type unclosableEndpoints struct{ Doors }

func (unclosableEndpoints) Close(context.Context, *wire.Assignment) error {
	return errors.New("the engine is still creating something")
}

// lateEngine creates a resource at the time from. An earlier Remove misses it.
type lateEngine struct {
	runtime.Runtime
	from time.Time
	left bool
}

func (e *lateEngine) Remove(context.Context, runtime.Handle) error {
	e.left = time.Now().Before(e.from)
	return nil
}

// A resource that appears after the step has ended is removed without waiting for a sweep.
func TestWhatAppearsLate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		engine := &lateEngine{from: began.Add(3 * time.Second)}
		w := newWorker(&Supervisor{deps: Deps{
			Log:   slog.New(slog.DiscardHandler),
			Doors: unclosableEndpoints{}, Caches: (*fakeCaches)(newFixture(t, nil)), Runtimes: map[string]runtime.Runtime{ci.ExecutorDocker: engine},
		}}, Entry{})
		left := &Entry{Assignment: assignment(func(a *wire.Assignment) { a.Step.Executor, a.Step.Docker = ci.ExecutorDocker, ci.DockerHost })}
		if err := w.remove(t.Context(), left, Outcome{}); err != nil || engine.left {
			t.Errorf("remove = %v after %s; something is left: %t", err, time.Since(began), engine.left)
		}
	})
}

// The next step may reuse the names of the containers that a step has created.
func TestOutcomeWaitsForDockerCleanup(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		docker ci.DockerMode
		waits  bool
	}{
		"the host's engine": {ci.DockerHost, true},
		"no engine":         {ci.DockerNone, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newFixture(t, exits(0))
				w.rt.hungRemoval = "01attempt"
				w.set = []wire.Assignment{assignment(func(a *wire.Assignment) { a.Step.Docker = c.docker })}
				reported := func() bool {
					w.mu.Lock()
					defer w.mu.Unlock()
					return len(w.reports) > 0
				}
				var early, late bool
				w.programs.Go("watch", func(context.Context) {
					time.Sleep(detachWait / 2)
					early = reported()
					time.Sleep(detachWait)
					late = reported()
				})
				w.runAgent()
				if err := w.programs.Wait(); err != nil {
					t.Fatal(err)
				}
				if early == c.waits || !late {
					t.Errorf("reported during the removal: %t; after the time limit: %t", early, late)
				}
			})
		})
	}
}
