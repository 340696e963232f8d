package servicemetrics

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

var (
	web  = service.Key{Environment: "beta", Service: "web"}
	rule = service.Autoscale{Min: 2, Max: 10, CPU: 50, DownAfter: time.Minute}
)

// fleet is a state with one host, whose instances all report the same values.
type fleet struct {
	*testing.T
	log   *statetest.Proposer
	began time.Time

	mu     sync.Mutex
	values *telemetry.Values // nil while the host is unreachable
}

func newFleet(t *testing.T, quota ci.Quota) *fleet {
	f := &fleet{T: t, began: time.Now().Add(-time.Hour)}
	f.log = &statetest.Proposer{Store: state.New(), Stamp: statetest.Clock(f.now)}
	f.must(&state.InitCluster{ID: "c"}, &state.RaiseLevel{Level: state.Level},
		&state.CreateTenant{Tenant: ci.Tenant{ID: "shop", Quota: quota}},
		&state.PutEnvironment{Environment: service.Environment{Name: "beta"}, Create: true},
		&state.RegisterAgent{Agent: ci.Agent{
			ID: "a1", Name: "host", Slots: 1, Capabilities: ci.Capabilities(), Capacity: ci.Resources{MilliCPU: 1e6, Memory: 1 << 40},
		}},
		&state.ReportHost{Agent: "a1", Incarnation: 1, Report: service.Report{Host: &service.Host{Address: "host"}}})
	return f
}

func (f *fleet) now() ci.ClusterTime { return ci.ClusterTime(time.Since(f.began)) }

func (f *fleet) service() *service.Service { return f.log.Store.View().Service(web) }

func (f *fleet) must(ops ...state.Op) {
	f.Helper()
	for _, op := range ops {
		if _, err := f.log.Propose(f.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
			f.Fatalf("%s: %v", op.Name(), err)
		}
	}
}

// deploy takes a deployment to a phase, with one healthy instance for each name of a process.
func (f *fleet) deploy(c service.Config, phase service.Phase, processes ...string) {
	f.Helper()
	id := fmt.Sprint("d", f.log.Count("deployment.start"))
	file := service.File{Service: "web", Default: service.Settings{Config: c}}
	f.must(&state.CreateRelease{Release: service.Release{ID: id, Tenant: "shop", Image: "web:" + id, File: file}},
		&state.StartDeployment{ID: id, Key: web, Kind: service.KindDeploy, Release: id})
	op := &state.ReconcileService{Key: web, Version: f.service().Version, Phase: phase}
	for i, process := range processes {
		op.Instances = append(op.Instances, service.Instance{
			ID: service.InstanceID(fmt.Sprint(id, "-", i)), Deployment: f.service().Target, Process: process, Agent: "a1",
			Want: service.WantRun, Status: service.Status{State: service.StateHealthy}, HealthySince: f.now(),
		})
	}
	f.must(op)
}

func (f *fleet) Order(_ context.Context, _ ci.AgentID, _ *pb.AgentOrder, _ time.Duration) (*pb.AnswerRequest, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.values == nil {
		return nil, ci.Errorf(ci.Unavailable, "no stream")
	}
	var answer telemetry.Answer
	for _, in := range f.service().Instances {
		series := telemetry.Series{Key: web, Tenant: "shop", Process: in.Process, Release: "r1", Instance: in.ID}
		answer.Totals = append(answer.Totals, telemetry.Sample{Series: series, Values: *f.values})
	}
	data, err := json.Marshal(answer)
	return &pb.AnswerRequest{Console: data}, err
}

// lead runs the controller for one term, in which the host reports these values.
func (f *fleet) lead(d time.Duration, values *telemetry.Values) {
	f.values = values
	ctx, cancel := context.WithTimeout(f.Context(), d)
	defer cancel()
	_ = (&Controller{Source: f.log.Store, Proposer: f.log, Orders: f, Now: f.now, Log: slog.New(slog.DiscardHandler)}).Run(ctx, reconciletest.Monitor())
}

func (f *fleet) want(replicas int, obstacle string) {
	f.Helper()
	s := f.service()
	a := state.AutoscalingOf(f.log.Store.View(), s)[0]
	got := s.Autoscaled[a.Process].Obstacle
	if a.Replicas != replicas || !strings.Contains(got, obstacle) || (got == "") != (obstacle == "") {
		f.Fatalf("%d replicas and %+v, want %d and the obstacle %q", a.Replicas, s.Autoscaled, replicas, obstacle)
	}
}

func cpu(cores float64) *telemetry.Values {
	return &telemetry.Values{Seconds: 30, CPUSeconds: 30 * cores}
}

func TestAutoscaling(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, ci.Quota{MilliCPU: 2500})
		config := service.Config{Replicas: 2, Autoscale: rule, Resources: ci.Resources{MilliCPU: 500}}
		f.deploy(config, service.PhaseSucceeded, "", "")
		starting := cpu(0.5)
		starting.Starting = true
		f.lead(5*time.Minute, starting)
		f.want(2, "")
		f.lead(time.Minute, cpu(0.5))
		f.want(4, "")
		f.deploy(config, service.PhaseSucceeded, "", "", "", "")
		f.want(4, "")
		f.lead(2*time.Minute, cpu(0.5))
		f.want(5, "the 5 replicas that the tenant's quota allows")
		f.lead(10*time.Minute, nil)
		f.want(5, "agent host are missing")
		f.lead(10*time.Minute, &telemetry.Values{})
		f.want(5, "was not measured")
		for range 5 {
			f.lead(50*time.Second, cpu(0))
		}
		f.want(5, "")
		before := f.log.Count("service.autoscale")
		f.lead(10*time.Minute, cpu(0))
		if f.want(2, ""); f.log.Count("service.autoscale") != before+1 {
			t.Error("a steady load is written to the log")
		}

		f.must(&state.ScaleService{Key: web, Replicas: 2})
		f.lead(5*time.Minute, cpu(0.5))
		f.want(2, "")
		f.must(&state.ScaleService{Key: web, Replicas: 0}, &state.ResumeAutoscaling{Key: web})
		f.want(2, "")
		f.lead(10*time.Second, cpu(0.2))
		f.want(4, "")
	})
}

func TestTurningAutoscalingOnKeepsTheReplicas(t *testing.T) {
	t.Parallel()
	f := newFleet(t, ci.Quota{})
	f.deploy(service.Config{Replicas: 8}, service.PhaseSucceeded)
	for _, step := range []struct{ most, want int }{{10, 8}, {4, 4}, {10, 4}} {
		config := service.Config{Replicas: 2, Autoscale: rule}
		config.Autoscale.Max = step.most
		f.deploy(config, service.PhaseSucceeded)
		f.want(step.want, "")
	}
}

func TestProcessAutoscalesWithinTheQuota(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, ci.Quota{MilliCPU: 2000})
		worker := service.Process{Name: "worker", Replicas: 2, Autoscale: rule}
		config := service.Config{Replicas: 1, Resources: ci.Resources{MilliCPU: 500}, Processes: []service.Process{worker}}
		f.deploy(config, service.PhaseSucceeded, "", "worker", "worker")
		f.lead(2*time.Minute, cpu(0.5))
		f.want(3, "quota")
		f.deploy(config, service.PhaseSucceeded, "", "worker", "worker", "worker")
		f.want(3, "quota")
	})
}

func TestCanaryWithoutMetricsIsUnknown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, ci.Quota{})
		config := service.Config{Replicas: 1, Update: service.Update{Canary: 1, CanaryWait: time.Minute, MaxErrorRate: 200}}
		f.deploy(config, service.PhaseSucceeded, "")
		f.deploy(config, service.PhaseCanary, "")
		f.lead(50*time.Second, &telemetry.Values{Requests: [telemetry.Outcomes]uint64{telemetry.OK: 1000}})
		f.lead(time.Minute, nil)
		if d := f.log.Store.View().Deployment(web, 2); d.Canary.Result != service.CanaryUnknown || !d.CanaryRejected() {
			t.Errorf("the verdict is %+v", d.Canary)
		}
	})
}

func TestExporter(t *testing.T) {
	t.Parallel()
	f, set := newFleet(t, ci.Quota{}), metric.New()
	f.deploy(service.Config{Replicas: 2}, service.PhaseSucceeded, "", "")
	e := NewExporter(set, f.log.Store, f)
	scrape := func() string {
		w := httptest.NewRecorder()
		set.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
		return w.Body.String()
	}
	values := telemetry.Values{Seconds: 15, CPUSeconds: 1, ByteSeconds: 1500, Restarts: 1}
	values.Requests[telemetry.Error], values.Latency[1] = 3, 3
	for _, v := range []*telemetry.Values{&values, nil, &values} {
		f.values = v
		e.poll(t.Context(), nil)
	}
	const labels = `process="deploy",release="r1",service="web",tenant="shop"`
	for _, want := range []string{
		`slipway_service_requests_total{environment="beta",outcome="error",` + labels + `} 12`,
		`slipway_service_requests_total{environment="beta",outcome="error",process="deploy",release="",service="web",tenant="shop"} 0`,
		`slipway_service_request_duration_seconds_bucket{environment="beta",` + labels + `,le="0.005"} 12`,
		`slipway_service_cpu_seconds_total{environment="beta",` + labels + `} 4`,
		`slipway_service_memory_bytes{environment="beta",` + labels + `} 200`,
		`slipway_service_restarts_total{environment="beta",` + labels + `} 4`,
	} {
		if got := scrape(); !strings.Contains(got, want+"\n") {
			t.Fatalf("the scrape lacks %s:\n%s", want, got)
		}
	}

	var many Reply
	for i := range 2 * maxTenantSeries {
		series := telemetry.Series{Key: web, Tenant: "shop", Release: fmt.Sprint(i)}
		many.Answer.Totals = append(many.Answer.Totals, telemetry.Sample{Series: series})
	}
	if e.add(f.log.Store.View(), []Reply{many}, time.Now()); len(e.series) != maxTenantSeries || e.omitted == 0 {
		t.Errorf("the tenant has %d series, and %d are omitted", len(e.series), e.omitted)
	}
	if e.add(f.log.Store.View(), nil, time.Now().Add(2*seriesLife)); strings.Contains(scrape(), `service="web"`) {
		t.Error("old series are still exported")
	}
}
