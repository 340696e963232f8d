package agent

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/fleet/upgrade"
	"github.com/slipway-ci/slipway/agent/runs/supervisor"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/wire"
)

// An attempt that cannot finish, for example during an S3 outage, does not block a forced stop.
func TestStopByForce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := slog.New(slog.DiscardHandler)
		sup, err := supervisor.New(supervisor.Deps{Dir: t.TempDir(), Log: log})
		if err != nil {
			t.Fatal(err)
		}
		sup.Set(wire.Index{Epoch: 1}, true, []wire.Assignment{{Attempt: "01a"}}, nil)
		ctx, quit := context.WithCancel(t.Context())
		defer quit()
		a := &agent{cfg: Config{Log: log}, sup: sup, quit: quit, upgrade: upgrade.New(upgrade.Config{})}
		answer, err := orderHandler{a}.stop(ctx, orders.StopRequest{Force: true})
		if err != nil || ctx.Err() != nil {
			t.Fatalf("before the answer: %v, %v", err, ctx.Err())
		}
		answer.Exit()
		if ctx.Err() == nil {
			t.Fatal("the agent goes on")
		}
		began := time.Now()
		if err := a.shutdown(ctx); err != nil || time.Since(began) != stopTimeout || len(sup.Attempts()) != 1 {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
	})
}
