package sandbox

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestMain(m *testing.M) { needs.NoLeaks(m) }

// cluster applies commands immediately. It has the environments beta and preview, and release r1 of api.
type cluster struct {
	*state.Store
	*statetest.Proposer
	t *testing.T
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{Store: state.New(), t: t}
	c.Proposer = &statetest.Proposer{Store: c.Store}
	c.do(&state.InitCluster{ID: "c1", Seed: []byte("seed")}, &state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}},
		&state.PutEnvironment{Create: true, Environment: service.Environment{Name: "beta"}},
		&state.PutEnvironment{Create: true, Environment: service.Environment{Name: "preview"}},
		&state.CreateRelease{Release: service.Release{ID: "r1", Tenant: "shop", Image: "api:1", File: service.File{Service: "api"}}})
	return c
}

func (c *cluster) do(ops ...state.Op) {
	c.t.Helper()
	for _, op := range ops {
		if _, err := c.Propose(c.t.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
			c.t.Fatalf("%s: %v", op.Name(), err)
		}
	}
}

func (c *cluster) deploy(k service.Key) {
	c.t.Helper()
	c.do(&state.StartDeployment{ID: "d", Key: k, Kind: service.KindDeploy, Release: "r1"})
}

func TestPullRequestCannotChooseAPromotedEnvironment(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	expect := func(environment, refusal string) {
		t.Helper()
		err := admit(c.View(), "shop", service.Key{Environment: environment, Service: "api", Sandbox: "pr-1"})
		if (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
			t.Errorf("%s: got %v, want %q", environment, err, refusal)
		}
	}
	rules := func(run ci.RunID, file service.File) {
		file.Service = "api"
		c.do(&state.RecordBuild{Run: run, Tenant: "shop", Rules: &promotion.Rules{File: file, Repo: "repo", Run: run, Source: ci.Source{SHA: string(run)}, DefaultBranch: true}})
	}
	expect("missing", "slipway env create missing --tier development")
	expect("beta", "")
	c.deploy(service.Key{Environment: "beta", Service: "api"})
	expect("beta", "need another environment")
	expect("preview", "")
	rules("01a", service.File{Pipeline: []string{"preview"}})
	expect("preview", "need another environment")
	rules("01b", service.File{Environments: map[string]service.Settings{"beta": {Sandbox: &service.Sandbox{}}}})
	expect("beta", "")
}

func TestOrphansAreRemoved(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	regular, orphan := service.Key{Environment: "beta", Service: "api"}, service.Key{Environment: "preview", Service: "api", Sandbox: "pr-1"}
	watch, tasks := c.Watch(), lifecycle.NewTasks(t.Context())
	defer watch.Close()
	tasks.Go("sandboxes", func(ctx context.Context) {
		_ = (&Leader{Store: c, Proposer: c, Log: slog.New(slog.DiscardHandler)}).Run(ctx, reconciletest.Monitor())
	})
	c.deploy(regular)
	c.deploy(orphan)
	for !c.View().Service(orphan).Removing {
		<-watch.C()
	}
	if err := tasks.Stop(); err != nil || c.View().Service(regular).Removing {
		t.Errorf("the regular service is %+v; error %v", c.View().Service(regular), err)
	}
}
