// Package scaler starts and stops the hosts of pools that scale. It runs on the leader, on three queues:
//
//   - The plan commits what package scale decides. It never waits for a driver.
//   - A group's key lists its machines, and makes all calls of a scale.Resizer.
//   - A host's key starts or stops one machine of a scale.Starter.
//
// A driver is called only for a committed host, and a host is forgotten only once the driver's list
// lacks it. A new leader therefore repeats calls, but neither doubles nor loses a machine. DESIGN.md has the model.
package scaler

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// planPause lets the changes of a burst accumulate, and bounds the time that forecasts take from the scheduler.
	planPause = 200 * time.Millisecond
	// planEvery is the resolution of idle times and timeouts.
	planEvery = time.Second
	// maxCalls bounds the concurrent starts and stops of all programs.
	maxCalls = 256
)

// Scheduler is the source of demand.
type Scheduler interface {
	Forecast(*state.View) (scale.Forecast, bool)
	Passed() <-chan struct{}
}

// Scaler keeps the hosts of all groups as their demand requires.
type Scaler struct {
	View      func() *state.View
	Proposer  state.Proposer
	Scheduler Scheduler
	// Open returns a group's driver, which is a scale.Starter or a scale.Resizer. It must not block.
	Open func(*scale.Group) scale.Machines
	// Movable is hosting.Movable.
	Movable func(*state.View, ci.AgentID) (movable, redundant bool)
	// AwaitedGroups is hosting.AwaitedGroups.
	AwaitedGroups func(*state.View) map[scale.Key]bool
	// NewToken returns the secret and the hash of a new join token for an agent.
	NewToken func() (secret, hash string)
	// HandOver is cachetransfer.HandOver. It may be nil.
	HandOver func(context.Context, *ci.Agent) error
	// BucketProblem returns why the leader cannot use the bucket, or nil.
	BucketProblem func() error
	Log           *slog.Logger
}

// term is the scaler during one term of leadership.
type term struct {
	*Scaler
	plans  *reconcile.Queue[struct{}]
	groups *reconcile.Queue[scale.Key]
	hosts  *reconcile.Queue[string]
	notes  *notes

	handOvers map[string]handOver // by host; only the plan uses it
}

// Run scales until ctx ends.
func (s *Scaler) Run(ctx context.Context, loops *reconcile.Monitor) error {
	t := &term{Scaler: s, notes: newNotes(), handOvers: map[string]handOver{}}
	t.plans = reconcile.New(reconcile.Config[struct{}]{
		Name: "scaler", Warning: "cannot commit the scaler's decisions", Log: s.Log, MaxBackoff: 5 * time.Second,
		Changed: s.Scheduler.Passed(), Enqueue: t.replan, Reconcile: t.plan,
	})
	t.groups = reconcile.New(reconcile.Config[scale.Key]{
		Name: "scaler_groups", Warning: "a group's driver has failed", Log: s.Log,
		Workers: scale.MaxGroups, MinBackoff: time.Second, MaxBackoff: listQuiet, Reconcile: t.syncGroup,
	})
	t.hosts = reconcile.New(reconcile.Config[string]{
		Name: "scaler_hosts", Warning: "cannot start or stop a host", Log: s.Log,
		Workers: maxCalls, MinBackoff: time.Second, Reconcile: t.syncHost,
	})
	t.replan()
	var g lifecycle.Group
	g.Add("plans", loops.Bind(t.plans.Run))
	g.Add("groups", loops.Bind(t.groups.Run))
	g.Add("hosts", loops.Bind(t.hosts.Run))
	return g.Run(ctx)
}

func (t *term) scaling() state.Scaling { return state.ScalingOf(t.View()) }

func (t *term) replan() {
	if len(t.scaling().Groups()) > 0 {
		t.plans.Add(struct{}{})
	}
}

func (t *term) plan(ctx context.Context, _ struct{}) (reconcile.Result, error) {
	v := t.View()
	groups := state.ScalingOf(v).Groups()
	t.notes.prune(t.scaling)
	if len(groups) == 0 {
		return reconcile.Done, nil
	}
	forecast, ok := t.Scheduler.Forecast(v)
	if !ok {
		return reconcile.After(planPause), nil
	}
	awaited := t.AwaitedGroups(v)
	outage := t.notes.bucketOutage(t.BucketProblem())
	var errs []error
	for _, g := range groups {
		situation := t.notes.observe(v, g, forecast, outage)
		situation.Demand.Instances = awaited[g.Key()]
		situation.NewID = func() string { return newHostID(v, g) }
		t.checkInstances(v, situation)
		changes := t.afterHandOver(ctx, v, situation, scale.Decide(situation))
		t.notes.recordReplacement(situation, changes)
		errs = append(errs, t.change(ctx, g.Key(), changes...), t.reportUnfit(ctx, situation))
		t.notes.cancelHung(situation)
		t.wakeDrivers(g)
		sample, due := sampleOf(v, situation)
		if due {
			errs = append(errs, t.propose(ctx, &state.SampleScaleGroup{Group: g.Key(), Sample: sample}))
		}
	}
	retry.Pause(ctx, planPause)
	return reconcile.After(planEvery - planPause), errors.Join(errs...)
}

func (t *term) reportUnfit(ctx context.Context, s scale.Situation) error {
	problem := ci.Cut(s.Unfit(), scale.MaxText)
	if problem == s.Group.Unfit {
		return nil
	}
	return t.propose(ctx, &state.ReportUnfitHosts{Group: s.Group.Key(), Problem: problem})
}

// wakeDrivers queues the calls for a group's changes since the last plan.
func (t *term) wakeDrivers(g *scale.Group) {
	if t.notes.isNewRound(g) {
		t.groups.AddNow(g.Key())
	}
	for _, h := range t.scaling().Hosts(g.Key()) {
		if t.notes.isNewSilence(h) {
			t.groups.Add(g.Key())
		}
		needsCall := h.State == scale.Starting || h.State == scale.Stopping
		if !needsCall || !t.notes.isNewState(h) {
			continue
		}
		if g.NamesMachines() {
			t.groups.Add(g.Key())
		} else {
			t.hosts.AddNow(h.ID)
		}
	}
}

func newHostID(v *state.View, g *scale.Group) string {
	return scale.IDPrefix(v.Cluster().ID, g.Key()) + strings.ToLower(rand.Text()[:scale.IDLength])
}

func (t *term) change(ctx context.Context, group scale.Key, changes ...scale.Change) error {
	if len(changes) == 0 {
		return nil
	}
	for _, c := range changes {
		if c.Failed {
			t.Log.WarnContext(ctx, "a scaled host has failed", "group", group, "host", c.Host, "reason", c.Reason)
		}
	}
	return t.propose(ctx, &state.ChangeScaledHosts{Group: group, Changes: changes})
}

func (t *term) propose(ctx context.Context, op state.Op) error {
	_, err := t.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
	return err
}
