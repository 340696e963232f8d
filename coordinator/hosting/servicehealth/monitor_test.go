package servicehealth

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

var api = service.Key{Environment: "prod", Service: "api"}

// bed has a service with two healthy replicas, and a leader.
type bed struct {
	*testing.T
	*statetest.Proposer
	now     func() ci.ClusterTime
	endTerm func()
}

func newBed(t *testing.T) *bed {
	start := time.Now()
	b := &bed{T: t, endTerm: func() {}, now: func() ci.ClusterTime { return ci.ClusterTime(time.Since(start)) }}
	b.Proposer = &statetest.Proposer{Store: state.New(), Stamp: statetest.Clock(b.now)}
	file := service.File{Service: "api", Default: service.Settings{Config: service.Config{Replicas: 2}}}
	b.must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
	b.must(&state.RaiseLevel{Level: state.Level})
	b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	b.must(&state.RegisterAgent{Agent: ci.Agent{ID: "a1", Name: "host", BootID: "b", Slots: 1, Capabilities: ci.BaselineCapabilities()}})
	b.must(&state.PutEnvironment{Environment: service.Environment{Name: "prod"}, Create: true})
	b.must(&state.CreateRelease{Release: service.Release{ID: "r", Tenant: "shop", Image: "api", File: file}})
	b.must(&state.StartDeployment{ID: "d", Key: api, Kind: service.KindDeploy, Release: "r"})
	b.must(&state.ReconcileService{Key: api, Version: b.Store.View().Service(api).Version, Phase: service.PhaseSucceeded})
	b.run(2, 0)
	b.elect()
	t.Cleanup(func() { b.endTerm() })
	return b
}

func (b *bed) must(op state.Op) {
	b.Helper()
	if _, err := b.Propose(b.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
		b.Fatal(err)
	}
}

func (b *bed) elect() {
	b.endTerm()
	tasks := lifecycle.NewTasks(context.Background())
	tasks.Go("monitor", func(ctx context.Context) {
		_ = (&Monitor{Store: b.Store, Proposer: b, Now: b.now}).Run(ctx, reconciletest.Monitor())
	})
	b.endTerm = func() { _ = tasks.Stop() }
}

// run lets time pass with a number of healthy instances.
func (b *bed) run(healthy int, d time.Duration) {
	b.Helper()
	var instances []service.Instance
	for i, id := range []service.InstanceID{"i1", "i2"} {
		status := service.Status{State: service.StateHealthy}
		if i >= healthy {
			status = service.Status{State: service.StateRestarting, Message: "exited with code 1"}
		}
		instances = append(instances, service.Instance{ID: id, Deployment: 1, Agent: "a1", Want: service.WantRun, Status: status})
	}
	b.must(&state.ReconcileService{Key: api, Version: b.Store.View().Service(api).Version, Instances: instances})
	time.Sleep(d)
	synctest.Wait()
}

func (b *bed) flap(times int, down, up time.Duration) {
	for range times {
		b.run(0, down)
		b.run(2, up)
	}
}

func TestOutagesBecomeEvents(t *testing.T) {
	const recovered = "service.recovered: 2 of 2 instances are healthy"
	const down, degraded = "service.down: exited with code 1", "service.degraded: exited with code 1"
	for name, tt := range map[string]struct {
		story func(b *bed)
		want  []string
	}{
		"a restart":                 {func(b *bed) { b.flap(1, 20*time.Second, time.Hour) }, nil},
		"restarts far apart":        {func(b *bed) { b.flap(10, 20*time.Second, 5*time.Minute) }, nil},
		"a new replica":             {func(b *bed) { b.run(1, 90*time.Second); b.run(2, time.Hour) }, nil},
		"an outage":                 {func(b *bed) { b.flap(1, 40*time.Second, 70*time.Second) }, []string{down, recovered}},
		"a lost replica":            {func(b *bed) { b.run(1, time.Hour); b.run(2, time.Hour) }, []string{degraded, recovered}},
		"a partial recovery":        {func(b *bed) { b.run(0, time.Hour); b.run(1, time.Hour) }, []string{down, degraded}},
		"a crash loop":              {func(b *bed) { b.flap(100, 10*time.Second, 10*time.Second); b.run(2, time.Hour) }, []string{down, recovered}},
		"slow flapping for an hour": {func(b *bed) { b.flap(15, time.Minute, 3*time.Minute) }, []string{down, recovered, down, recovered, down}},
		"a silent host": {
			func(b *bed) { b.run(2, time.Minute); b.must(&state.AgentSilent{ID: "a1"}); time.Sleep(time.Minute) },
			[]string{"service.down: agent host is unreachable"},
		},
		"scaling to 0": {
			func(b *bed) { b.run(0, time.Minute); b.must(&state.ScaleService{Key: api}); time.Sleep(time.Hour) },
			[]string{down, "service.scaled: replicas: from 2 to 0", "service.recovered: it was scaled to 0"},
		},
		"a new leader at each stage": {func(b *bed) {
			for _, healthy := range []int{0, 0, 2, 2} {
				b.run(healthy, 10*time.Second)
				b.elect()
				b.run(healthy, 2*time.Minute)
			}
		}, []string{down, recovered}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBed(t)
				tt.story(b)
				var got []string
				b.Store.View().Events(state.EventCursor{}, func(_ state.EventCursor, _ time.Time, e *ci.Event) bool {
					if strings.HasPrefix(string(e.Kind), "service.") {
						got = append(got, string(e.Kind)+": "+e.Message)
					}
					return true
				})
				if !slices.Equal(got, tt.want) {
					t.Errorf("got %q, want %q", got, tt.want)
				}
			})
		})
	}
}
