package servicemetrics

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/hosting/servicemetrics/decide"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/service"
)

// Source is the replicated state.
type Source interface{ View() *state.View }

// Proposer commits commands and returns the error of each.
type Proposer interface {
	ProposeAll(ctx context.Context, cmds []state.Command) []error
}

// Controller autoscales services and judges canaries.
type Controller struct {
	Source   Source
	Proposer Proposer
	Orders   orders.Sender
	Now      func() ci.ClusterTime
	Log      *slog.Logger
}

// term is what the controller remembers during one term of leadership.
type term struct {
	*Controller
	mu   sync.Mutex
	calm map[process]decide.Calm
}

// process is one process of one deployment. A new deployment starts a new calm period.
type process struct {
	key        service.Key
	deployment string
	name       string
}

// Run works until ctx ends. It runs on the leader only.
func (c *Controller) Run(ctx context.Context, loops *reconcile.Monitor) error {
	t := &term{Controller: c, calm: map[process]decide.Calm{}}
	var queue *reconcile.Queue[service.Key]
	queue = reconcile.New(reconcile.Config[service.Key]{
		Name: "autoscaling", Warning: "cannot record a decision about a service's replicas or canary; retrying", Log: c.Log,
		Workers: 32, MinBackoff: time.Second, MaxBackoff: telemetry.Interval,
		SweepEvery: telemetry.Interval, Sweep: func() { t.sweep(queue) },
		Reconcile: t.reconcile,
	})
	return queue.Run(ctx, loops)
}

func (t *term) sweep(queue *reconcile.Queue[service.Key]) {
	v := t.Source.View()
	for _, s := range v.Services() {
		if awaitsVerdict(v, s) != nil || len(state.AutoscalingOf(v, s)) > 0 {
			queue.Add(s.Key)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for p, calm := range t.calm {
		if t.Now().Sub(calm.Last) > time.Minute {
			delete(t.calm, p)
		}
	}
}

func awaitsVerdict(v *state.View, s *service.Service) *service.Deployment {
	if d := v.Deployment(s.Key, s.Target); d != nil && d.Phase == service.PhaseCanary && d.AwaitsVerdict() {
		return d
	}
	return nil
}

func (t *term) reconcile(ctx context.Context, key service.Key) (reconcile.Result, error) {
	v := t.Source.View()
	s := v.Service(key)
	if s == nil {
		return reconcile.Done, nil
	}
	var err error
	if d := awaitsVerdict(v, s); d != nil {
		err = t.judge(ctx, v, s, d)
	}
	for _, a := range state.AutoscalingOf(v, s) {
		err = errors.Join(err, t.scale(ctx, v, s, a))
	}
	return reconcile.Done, err
}

// propose ignores a decision that another change has overtaken. The next sweep decides again.
func (t *term) propose(ctx context.Context, op state.Op) error {
	err := t.Proposer.ProposeAll(ctx, []state.Command{{Actor: ci.System, Op: op}})[0]
	if kind := ci.KindOf(err); kind == ci.Conflict || kind == ci.NotFound {
		return nil
	}
	return err
}

// replicasOf returns the instances that should run for a process of a deployment.
func replicasOf(s *service.Service, deployment int, process string) []service.Instance {
	return slices.DeleteFunc(slices.Clone(s.Instances), func(in service.Instance) bool {
		return in.Deployment != deployment || in.Process != process || in.Task || in.Want != service.WantRun
	})
}

// measure returns the totals by instance that the hosts of some instances have of their service, and which are missing.
func (t *term) measure(
	ctx context.Context, v *state.View, s *service.Service, instances []service.Instance, last time.Duration,
) (totals []telemetry.Sample, missing string) {
	var hosts []ci.AgentID
	for _, in := range instances {
		hosts = append(hosts, in.Agent)
	}
	slices.Sort(hosts)
	query := func(ci.AgentID) telemetry.Query {
		return telemetry.Query{Key: s.Key, Tenant: s.Tenant, Last: last, Instances: true}
	}
	for _, reply := range Ask(ctx, t.Orders, v, slices.Compact(hosts), query) {
		totals, missing = append(totals, reply.Answer.Totals...), cmp.Or(missing, reply.Missing)
	}
	return totals, missing
}

func valuesOf(totals []telemetry.Sample, id service.InstanceID) (sum telemetry.Values) {
	for i := range totals {
		if totals[i].Instance == id {
			sum.Add(&totals[i].Values)
		}
	}
	return sum
}

func (t *term) judge(ctx context.Context, v *state.View, s *service.Service, d *service.Deployment) error {
	canaries, update, now := replicasOf(s, d.Number, ""), d.Config.Update, t.Now()
	if len(canaries) == 0 {
		return nil
	}
	c := decide.Canary{Limit: update.MaxErrorRate}
	var ready ci.ClusterTime
	for _, in := range canaries {
		ready = max(ready, in.HealthySince)
	}
	c.Overdue = now.Sub(ready) - update.CanaryWait
	starting := slices.ContainsFunc(canaries, func(in service.Instance) bool { return !in.Serves() })
	if starting || len(canaries) < min(update.Canary, s.Replicas(d)) {
		c.Overdue = -1
	}
	var totals []telemetry.Sample
	totals, c.Missing = t.measure(ctx, v, s, canaries, min(now.Sub(d.PhaseSince)+time.Minute, telemetry.Detail))
	for _, in := range canaries {
		c.Values.Add(new(valuesOf(totals, in.ID)))
	}
	verdict := decide.Verdict(c)
	if verdict.Result == "" || ctx.Err() != nil {
		return nil
	}
	return t.propose(ctx, &state.JudgeCanary{Key: s.Key, Number: d.Number, Verdict: verdict})
}

func (t *term) scale(ctx context.Context, v *state.View, s *service.Service, a state.Autoscaling) error {
	p, scaling := process{s.Key, v.Deployment(s.Key, s.Current).ID, a.Process}, s.Autoscaled[a.Process]
	t.mu.Lock()
	calm := t.calm[p]
	delete(t.calm, p)
	t.mu.Unlock()
	if !a.MayGrow() {
		return nil
	}
	load := t.load(ctx, v, s, a)
	d := decide.Replicas(decide.Input{
		Rule: a.Rule, Replicas: a.Replicas, Now: t.Now(), ChangedAt: scaling.At, Load: load, Calm: calm,
		MayShrink: a.MayShrink(), Fits: func(n int) bool { return a.Admit(n) == nil },
	})
	t.mu.Lock()
	t.calm[p] = d.Calm
	t.mu.Unlock()
	if d.Replicas == a.Replicas && d.Obstacle == scaling.Obstacle || ctx.Err() != nil {
		return nil
	}
	return t.propose(ctx, &state.AutoscaleService{
		Key: s.Key, Process: a.Process, Deployment: s.Current,
		From: a.Replicas, Replicas: d.Replicas, Reason: d.Reason, Obstacle: d.Obstacle,
	})
}

func (t *term) load(ctx context.Context, v *state.View, s *service.Service, a state.Autoscaling) decide.Load {
	instances, window := replicasOf(s, s.Current, a.Process), decide.Window(a.Rule)
	if !slices.ContainsFunc(instances, func(in service.Instance) bool { return in.Healthy() }) {
		return decide.Load{Missing: "no instance is healthy"}
	}
	totals, missing := t.measure(ctx, v, s, instances, window)
	load := decide.Load{Missing: missing}
	for i := range totals {
		if totals[i].Process == a.Process {
			load.Requests += float64(totals[i].Total()) / window.Seconds()
		}
	}
	if a.Rule.CPU == 0 {
		return load
	}
	limit := float64(cmp.Or(a.Resources.MilliCPU, 1000)) / 1000
	for _, in := range instances {
		switch values := valuesOf(totals, in.ID); {
		case values.Starting || !in.Healthy() || t.Now().Sub(in.HealthySince) < telemetry.WarmUp:
			load.Starting = true
		case values.Seconds == 0:
			load.Missing = cmp.Or(load.Missing, "the CPU use of instance "+string(in.ID)+" was not measured")
		default:
			load.CPU += 100 * values.CPUSeconds / values.Seconds / limit
		}
	}
	return load
}
