package pipeline

import (
	"bytes"
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
)

// serve runs the real loop on synctest's clock. It returns a function that runs the cluster until it is idle.
func (b *bed) serve(t *testing.T) (settle func()) {
	began := time.Now()
	b.cfg.Now = func() time.Time { return b.now.Add(time.Since(began)) }
	b.Stamp = func(uint64) state.Stamp { return state.Stamp{Wall: b.cfg.Now(), Cluster: b.clusterTime()} }
	tasks := lifecycle.NewTasks(t.Context())
	tasks.Go("leader", func(ctx context.Context) { _ = b.Run(ctx, reconciletest.Monitor()) })
	t.Cleanup(func() { b.check(tasks.Stop()) })
	wait := func() {
		time.Sleep(5 * time.Second)
		synctest.Wait()
	}
	return func() {
		wait()
		b.until(func() bool { return false }, b.schedule, wait, b.execute, wait, b.rollOut, wait)
	}
}

func TestPromotionsContinueAfterAPanic(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, plainFile)
		var logged bytes.Buffer
		var panicked atomic.Bool
		submitRun := b.cfg.Submit
		b.cfg.Log = slog.New(slog.NewTextHandler(&logged, nil))
		b.cfg.Submit = func(ctx context.Context, req submit.Request) (submit.Result, error) {
			if req.Target != nil && !panicked.Swap(true) {
				panic("a bug in a promotion job")
			}
			return submitRun(ctx, req)
		}
		settle := b.serve(t)
		for range 2 {
			b.push(nil)
			settle()
		}
		b.expect(beta, "r2", "r1 succeeded, r2 succeeded")
		b.expect(prod, "r2", "r1 succeeded, r2 succeeded")
		b.contains(logged.String(), "loop=promotions key="+beta.String()+` panic="a bug in a promotion job"`)
		b.contains(logged.String(), "startRun")
	})
}

// refuseReleases fails each proposal of a release with err.
func (b *bed) refuseReleases(err error) {
	b.SetFault(func(_ context.Context, cmds []state.Command) (before, after error) {
		if _, release := cmds[0].Op.(*state.CreateRelease); release {
			return err, nil
		}
		return nil, nil
	})
}

func TestFullRaftQueueOnlyDelaysARelease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, plainFile)
		settle := b.serve(t)
		b.refuseReleases(ci.BackPressuref("too many changes wait for the log:"))
		b.push(nil)
		settle()
		if builds := b.view().Builds(); len(builds) != 1 || builds[0].Error != "" {
			t.Fatalf("the builds are %+v, want one that still waits", builds)
		}
		b.SetFault(nil)
		settle()
		b.expect(prod, "r1", "r1 succeeded")
	})
}

func TestQuotaIsTheResultOfABuild(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.refuseReleases(ci.Errorf(ci.Exhausted, "tenant shop has reached the limit of services"))
	b.ship(nil)
	b.contains(b.view().Builds()[0].Error, "reached the limit")
}
