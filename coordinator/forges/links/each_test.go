package links_test

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestEachReplacesAPassThatPanicsAndStopsAtUnlink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &statetest.Proposer{Store: state.New()}
		must := func(op state.Op) {
			if _, err := p.Propose(t.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
				t.Fatalf("%s: %v", op.Name(), err)
			}
		}
		must(&state.InitCluster{ID: "c"})
		must(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
		must(&state.LinkRepo{Repo: ci.Repo{ID: "link", Tenant: "shop", Name: repo, URL: "https://forge.test/" + repo}})
		var events []string
		start := func(ci.RepoID) links.Pass {
			events = append(events, "start")
			return func(ctx context.Context) time.Time {
				switch events = append(events, "pass"); len(events) {
				case 2:
					panic("a bug")
				case 5:
					<-ctx.Done()
					events = append(events, "canceled")
				}
				return time.Now().Add(time.Hour) // a pass runs at least once a minute
			}
		}
		loops := reconcile.NewMonitor(metric.New(), slog.New(slog.DiscardHandler))
		tasks := lifecycle.NewTasks(t.Context())
		tasks.Go("leader", func(ctx context.Context) {
			_ = links.Each(ctx, loops, p.Store, []string{state.ReportsTable}, (*state.View).HasReport, start)
		})
		time.Sleep(2 * time.Minute)
		must(&state.UnlinkRepo{ID: "link"})
		time.Sleep(time.Hour)
		synctest.Wait()
		if got, want := fmt.Sprint(events), "[start pass start pass pass canceled]"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		if err := tasks.Stop(); err != nil {
			t.Error(err)
		}
	})
}
