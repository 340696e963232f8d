package sim

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/spec"
)

// defect is a fault of a host that its agent survives.
type defect struct {
	name   string
	reason ci.Reason     // of the steps that it keeps from starting; log_upload keeps none
	takes  time.Duration // until such a step is rejected
	hidden bool          // the agent's check does not find it
}

var defects = []defect{
	{name: "registry", reason: ci.ReasonImagePull},
	{name: "git server", reason: ci.ReasonCheckout},
	{name: "DNS", reason: ci.ReasonCheckout, takes: 10 * sec},
	{name: "bucket", reason: ci.ReasonLogUpload},
	{name: "read-only disk", reason: ci.ReasonInfra},
	{name: "hung engine", reason: ci.ReasonInfra, takes: 30 * sec},
	{name: "unreadable cache", reason: ci.ReasonCache},
	{name: "fault that no check finds", reason: ci.ReasonInfra, hidden: true},
}

// hostFaults break a random host in a random way.
var hostFaults = []fault{
	{"host is broken", 10 * sec, 120 * sec, func(w *world) (string, func()) {
		d := &defects[w.rng.IntN(len(defects))]
		return w.toAgent(func(a *agent) func() { return a.engine.damage(d) })
	}},
}

func (e *dock) damage(d *defect) (repair func()) {
	e.defect.Store(d)
	return func() { e.defect.Store(nil) }
}

// refusal returns the error with which the host's defect rejects a step, or nil.
func (e *dock) refusal(ctx context.Context) error {
	d := e.defect.Load()
	if d == nil || d.reason == ci.ReasonLogUpload {
		return nil
	}
	select {
	case <-time.After(d.takes):
	case <-ctx.Done():
	}
	return &runtime.Problem{Reason: d.reason, Err: errors.New("the host has a fault: " + d.name)}
}

func (e *dock) lacksBucket() bool {
	d := e.defect.Load()
	return d != nil && d.reason == ci.ReasonLogUpload
}

// check answers the coordinators' checks of a host.
func (a *agent) check(context.Context, orders.CheckRequest) (orders.None, error) {
	d := a.engine.defect.Load()
	if d == nil || d.hidden {
		return orders.None{}, nil
	}
	return orders.None{}, errors.New("the host has a fault: " + d.name)
}

// TestBadHostFailsNoBuild breaks one of three hosts in every way, and then all of them, while the
// queue is full and leaders crash.
//
//test:norace // the shorter simulations use the race detector
func TestBadHostFailsNoBuild(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	seed := testkit.Seed(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, shape{seed: seed, agents: 3, times: tight()})
		for _, i := range w.rng.Perm(len(defects)) {
			if !w.failed() {
				w.surviveDefect(&defects[i])
			}
		}
		if !w.failed() {
			w.surviveOutage()
			w.check.settle(15 * time.Minute)
			w.allPassed()
		}
		w.end()
		w.judge()
	})
}

const shardedWorkflow = `
name: shards
steps: [{ id: test, shards: 16, executor: process, run: "12 0" }]
`

// An outage outlasts the default retries.
const patientWorkflow = `
name: patient
steps: [{ id: test, shards: 16, executor: process, run: "3 0", retry: [{ on: [image_pull], limit: 20, backoff: 10s }] }]
`

func (w *world) submit(text string) {
	f, problems := spec.Parse([]byte(text), spec.Options{File: "sim.yaml"})
	if problems.Err() != nil {
		w.t.Fatal(problems.Err())
	}
	_, err := w.people.submit(w.t.Context(), "at-"+w.now().String(), f)
	if err != nil {
		w.fail("cannot submit: %v", err)
	}
}

// view returns the leader's state, once there is a leader.
func (w *world) view() *state.View {
	if !w.await("a leader", time.Minute, func() bool { return w.leader() != nil }) {
		return state.New().View()
	}
	return w.leader().up().store.View()
}

func (w *world) withdrawn() (hosts []string) {
	for _, a := range w.view().Agents() {
		if a.Withdrawal != nil {
			hosts = append(hosts, a.Name)
		}
	}
	return hosts
}

func (w *world) surviveDefect(d *defect) {
	a := w.agents[w.rng.IntN(len(w.agents))]
	w.note("%s of %s is broken", d.name, a.host)
	repair := a.engine.damage(d)
	for round := 0; len(w.withdrawn()) == 0 && !w.failed(); round++ {
		if round == 8 {
			w.fail("I11: %s is not withdrawn for its %s", a.host, d.name)
		}
		w.submit(shardedWorkflow)
		w.pass(25 * sec)
	}
	if w.rng.IntN(2) == 0 {
		leader := w.leader()
		leader.stop(true)
		leader.start()
	}
	w.pass(w.span(0, 45*sec))
	hosts := w.withdrawn()
	returned := d.hidden && len(hosts) == 0
	if !returned && !slices.Equal(hosts, []string{a.host}) {
		w.fail("I11: %v are withdrawn for the %s of %s", hosts, d.name, a.host)
	}
	repair()
	w.await("the return of "+a.host, 6*time.Minute, func() bool { return len(w.withdrawn()) == 0 })
}

func (w *world) surviveOutage() {
	w.pass(2 * time.Minute)
	since := w.view().EventsEnd()
	for range 3 {
		var repairs []func()
		for _, a := range w.agents {
			repairs = append(repairs, a.engine.damage(&defects[0]))
		}
		w.submit(patientWorkflow)
		w.pass(w.span(5*sec, 60*sec))
		for _, repair := range repairs {
			repair()
		}
		w.pass(30 * sec)
	}
	w.view().Events(since, func(_ state.EventCursor, _ time.Time, e *ci.Event) bool {
		if e.Kind == "agent.unhealthy" {
			w.fail("I11: %s is withdrawn for an outage of all hosts", e.Name)
		}
		return true
	})
}

func (w *world) allPassed() {
	w.view().RunsDesc("", func(r *ci.Run) bool {
		if r.State != ci.RunPassed {
			w.fail("I12: run %s is %s: %s", r.ID, r.State, r.Message)
		}
		return true
	})
}
