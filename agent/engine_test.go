package agent

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// An agent that also runs processes withdraws its Docker executor after an outage of engineRestartGrace.
func TestEngineLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var down error
		e := &engineWatch{ping: func(context.Context) error { return down }, changed: func() {}, log: slog.New(slog.DiscardHandler)}
		both := []string{ci.ExecutorDocker, ci.ExecutorProcess}
		r := &runtimes{watch: e, byExecutor: map[string]runtime.Runtime{ci.ExecutorDocker: nil, ci.ExecutorProcess: nil}}
		offers := func(when string, want ...string) {
			t.Helper()
			e.check(t.Context())
			if got := r.offeredExecutors(both); !slices.Equal(got, want) {
				t.Errorf("%s it offers %v", when, got)
			}
		}
		offers("with its engine", both...)
		down = errors.New("cannot connect")
		offers("at once", both...)
		time.Sleep(engineRestartGrace)
		offers("later", ci.ExecutorProcess)
		delete(r.byExecutor, ci.ExecutorProcess)
		offers("without processes", both...) // the agent refuses steps instead
		r.byExecutor[ci.ExecutorProcess], down = nil, nil
		offers("with its engine back", both...)
	})
}

// A step that arrives during an engine restart waits, and the agent refuses further steps.
func TestEngineAway(t *testing.T) {
	t.Parallel()
	down := errors.New("cannot connect")
	for name, c := range map[string]struct {
		away  time.Duration
		fails error // the step's own error
		want  error
		took  time.Duration
	}{
		"restarted":             {away: 20 * time.Second, took: 20 * time.Second},
		"gone":                  {away: time.Hour, want: down, took: engineOutageTimeout},
		"a fault of the step's": {fails: errors.New("no such image"), want: errors.New("no such image")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				began, changes := time.Now(), 0
				ping := func(context.Context) error {
					if time.Since(began) < c.away {
						return down
					}
					return nil
				}
				e := &engineWatch{ping: ping, changed: func() { changes++ }, log: slog.New(slog.DiscardHandler)}
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				time.AfterFunc(time.Second, func() { _ = e.run(ctx) })
				err := e.withRetry(ctx, nil, func() error {
					if err := ping(ctx); err != nil {
						return err
					}
					return c.fails
				})
				if (err == nil) != (c.want == nil) || err != nil && err.Error() != c.want.Error() {
					t.Errorf("got %v, want %v", err, c.want)
				}
				if took := time.Since(began); took < c.took || took > c.took+2*enginePollInterval {
					t.Errorf("it took %s, not %s", took, c.took)
				}
				if refuses := e.refusalReason(); (refuses != "") != errors.Is(c.want, down) || (changes > 0) != (c.away > 0) {
					t.Errorf("the agent refuses: %q, after %d changes", refuses, changes)
				}
				stop()
				synctest.Wait()
			})
		})
	}
}
