package cloud

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// cluster is a state and a store. Its clock shows now.
type cluster struct {
	*statetest.Proposer
	t     *testing.T
	state *state.Store
	store *fakeStore
	now   ci.ClusterTime
}

func newCluster(t *testing.T, errs ...error) *cluster {
	c := &cluster{t: t, state: state.New(), store: &fakeStore{endpoint: minio, errs: errs}, now: 1}
	c.Proposer = &statetest.Proposer{Store: c.state, Stamp: statetest.Clock(func() ci.ClusterTime { return 1 })}
	c.must(&state.InitCluster{ID: "c"}, &state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}},
		&state.PutEnvironment{Environment: service.Environment{Name: "beta"}, Create: true})
	return c
}

func (c *cluster) must(ops ...state.Op) {
	c.t.Helper()
	for _, op := range ops {
		if err := c.ProposeAll(c.t.Context(), []state.Command{{Actor: ci.System, Op: op}})[0]; err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *cluster) deploy(name string, resources ...string) service.Key {
	key := service.Key{Environment: "beta", Service: name}
	file := service.File{Service: name, Default: service.Settings{Config: service.Config{Replicas: 1, Buckets: resources}}}
	c.must(&state.CreateRelease{Release: service.Release{ID: name, Tenant: "shop", Image: "image", File: file}},
		&state.StartDeployment{ID: name, Key: key, Kind: service.KindDeploy, Release: name})
	return key
}

// lead runs the loop of a new leader until the deployment has its buckets or has ended.
func (c *cluster) lead(key service.Key) *service.Deployment {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	b := &Buckets{Source: c.state, Proposer: c, Issuer: &Issuer{Store: c.store}, Now: func() ci.ClusterTime { return c.now }, Log: slog.New(slog.DiscardHandler)}
	wg.Go(func() { _ = b.Run(ctx, reconciletest.Monitor()) })
	w := c.state.Watch()
	defer w.Close()
	for {
		w.Changed()
		v := c.state.View()
		if d := v.Deployment(key, 1); d.Phase.Terminal() || len(v.MissingBuckets(d)) == 0 {
			return d
		}
		select {
		case <-w.C():
		case <-ctx.Done():
			c.t.Fatal("the deployment still waits for its buckets")
		}
	}
}

func TestBucketsAreCreatedOnce(t *testing.T) {
	c := newCluster(t, ci.Errorf(ci.Unavailable, "connection refused"))
	first := c.lead(c.deploy("api", "uploads"))
	second := c.lead(c.deploy("worker", "reports", "uploads"))
	v := c.state.View()
	env := v.DeploymentEnv(second)
	want := []string{v.DeploymentEnv(first)["SLIPWAY_BUCKET_UPLOADS"], env["SLIPWAY_BUCKET_REPORTS"], env["SLIPWAY_BUCKET_UPLOADS"]}
	if !slices.Equal(c.store.created, want) || first.Phase.Terminal() || second.Phase.Terminal() {
		t.Errorf("created %v, want %v; the deployments are %s and %s", c.store.created, want, first.Phase, second.Phase)
	}
	if access := v.CloudAccess(first.Key); !slices.Equal(access.Buckets, want[:1]) || v.Route(first.Key).CloudAccess != access.Digest() {
		t.Errorf("the first service has the access %+v", access)
	}
}

func TestDeploymentFailsWithoutItsBucket(t *testing.T) {
	for want, prepare := range map[string]func(*cluster){
		"resource uploads: AccessDenied": func(c *cluster) { c.store.errs = []error{ci.Errorf(ci.Forbidden, "AccessDenied")} },
		"resource uploads: refused": func(c *cluster) {
			c.store.errs, c.now = []error{ci.Errorf(ci.Unavailable, "refused")}, c.now.Add(outageLimit)
		},
		"set store.bucket_role": func(c *cluster) { c.store.endpoint = aws },
		"limit of 100 buckets": func(c *cluster) {
			for i := range service.MaxBuckets {
				c.must(&state.RecordBucket{Tenant: "shop", Environment: "beta", Resource: strings.Repeat("r", i+1)})
			}
		},
	} {
		c := newCluster(t)
		prepare(c)
		if d := c.lead(c.deploy("api", "uploads")); d.Phase != service.PhaseFailed || !strings.Contains(d.Reason, want) || len(c.store.created) > 0 {
			t.Errorf("the deployment is %s: %q, want %q; created %v", d.Phase, d.Reason, want, c.store.created)
		}
	}
}
