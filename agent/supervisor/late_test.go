package supervisor

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// ajar are doors through which something may still come.
type ajar struct{ Doors }

func (ajar) Close(context.Context, *Assignment) error {
	return errors.New("the engine is still creating something")
}

// lateEngine has something new after a while.
type lateEngine struct {
	runtime.Runtime
	from time.Time
	left bool
}

func (e *lateEngine) Remove(context.Context, runtime.Handle) error {
	e.left = time.Now().Before(e.from)
	return nil
}

type noCaches struct{ Caches }

func (noCaches) Release(ci.AttemptID, bool) {}

// What appears after the end of a step goes too, and not only with the next sweep.
func TestWhatAppearsLate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		engine := &lateEngine{from: began.Add(3 * time.Second)}
		w := newWorker(&Supervisor{deps: Deps{
			Log:   slog.New(slog.DiscardHandler),
			Doors: ajar{}, Caches: noCaches{}, Runtimes: map[string]runtime.Runtime{ci.ExecutorDocker: engine},
		}}, Entry{})
		left := &Entry{Assignment: assignment(func(a *Assignment) { a.Step.Executor, a.Step.Docker = ci.ExecutorDocker, ci.DockerHost })}
		if err := w.remove(t.Context(), left, Outcome{}); err != nil || engine.left {
			t.Errorf("remove = %v after %s; something is left: %t", err, time.Since(began), engine.left)
		}
	})
}
