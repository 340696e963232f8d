package scaler_test

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/fleet/scaler"
	"github.com/slipway-ci/slipway/coordinator/fleet/scheduler"
	"github.com/slipway-ci/slipway/coordinator/hosting"
	"github.com/slipway-ci/slipway/coordinator/runs/engine"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/service"
)

const pool = ci.DefaultPool

// cluster is the real state, engine, scheduler, hosting and scaler in virtual time, with simulated machines.
type cluster struct {
	t        *testing.T
	ctx      context.Context
	store    *state.Store
	proposer *statetest.Proposer
	began    time.Time
	tasks    sync.WaitGroup

	mu        sync.Mutex
	random    *rand.Rand
	faults    float64 // the probability of each kind
	clouds    map[string]*cloud
	machines  map[ci.AgentID]*machine
	steps     map[ci.RunID]*step
	scheduler *scheduler.Scheduler
	endTerm   func()
	terms     int
	term      context.Context
	injected  int  // faults of the inputs
	outage    bool // of the registry
	failing   bool // every command exits with an error

	bucketProblem error  // as the leader sees it
	firstRefusal  string // of each new agent
}

// step is a run. It has one step, unless that needs others.
type step struct {
	def       ci.Step
	length    time.Duration
	submitted time.Time
	wait      time.Duration
	passed    bool
	rejected  bool // at least once
}

func simulate(t *testing.T, seed uint64, scenario func(*cluster)) {
	simulateAt(t, state.Level, seed, scenario)
}

func simulateAt(t *testing.T, level int, seed uint64, scenario func(*cluster)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		c := &cluster{
			t: t, ctx: ctx, store: state.New(), began: time.Now(), random: rand.New(rand.NewPCG(seed, 0)),
			clouds: map[string]*cloud{}, machines: map[ci.AgentID]*machine{}, steps: map[ci.RunID]*step{},
		}
		defer c.tasks.Wait()
		defer cancel()
		c.proposer = &statetest.Proposer{Store: c.store, Stamp: statetest.Clock(c.now), Applied: c.applied}
		c.must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
		c.must(&state.RaiseLevel{Level: level})
		c.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "a"}})
		c.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "b"}})
		c.must(&state.CreateJoinToken{Token: ci.JoinToken{ID: "pool", Hash: "pool", Role: ci.NodeAgent, Uses: 10_000}, TTL: 100 * time.Hour})
		c.must(&state.PutEnvironment{Environment: service.Environment{Name: "prod"}, Create: true})
		c.tasks.Go(c.lead)
		synctest.Wait()
		scenario(c)
	})
}

// elapse advances the virtual time.
func elapse(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (c *cluster) now() ci.ClusterTime { return ci.ClusterTime(time.Since(c.began)) }

func (c *cluster) scaling() state.Scaling { return state.ScalingOf(c.store.View()) }

func (c *cluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *cluster) try(op state.Op) bool {
	_, err := c.proposer.Propose(c.ctx, state.Command{Actor: ci.System, Op: op})
	return err == nil
}

func (c *cluster) must(op state.Op) {
	c.t.Helper()
	_, err := c.proposer.Propose(c.ctx, state.Command{Actor: ci.System, Op: op})
	if err != nil {
		c.t.Errorf("%T: %v", op, err)
	}
}

// after runs f under the lock, unless the simulation has ended by then.
func (c *cluster) after(d time.Duration, f func()) {
	c.tasks.Go(func() {
		if retry.Pause(c.ctx, d) {
			c.locked(f)
		}
	})
}

// fault and upTo need the lock.
func (c *cluster) fault() bool { return c.random.Float64() < c.faults }

func (c *cluster) upTo(d time.Duration) time.Duration {
	return time.Duration(c.random.Int64N(int64(d)))
}

// lead runs one leader after another. Each starts with nothing but the state.
func (c *cluster) lead() {
	log := slog.New(slog.DiscardHandler)
	for c.ctx.Err() == nil {
		ctx, cancel := context.WithCancel(c.ctx)
		sched := scheduler.New(scheduler.Deps{Store: c.store, Proposer: c.proposer, Now: c.now, Log: log})
		c.locked(func() {
			c.scheduler = sched
			c.endTerm = cancel
			c.term = ctx
			c.terms++
		})
		loop := scaler.Scaler{
			View: c.store.View, Proposer: mortalProposer{c}, Scheduler: sched, Log: log, Open: c.open,
			Movable: hosting.Movable, AwaitedGroups: hosting.AwaitedGroups,
			BucketProblem: func() (err error) {
				c.locked(func() { err = c.bucketProblem })
				return err
			},
			NewToken: func() (string, string) { secret := id.New(); return secret, secret },
		}
		runs := engine.New(engine.Deps{Source: c.store, Proposer: c.proposer, Now: c.now, NewID: id.New, Status: emptyBucket{}, Root: "s3://b/c", Log: log})
		services := hosting.Leader{Store: c.store, Proposer: c.proposer, Now: c.now, Log: log}
		var term sync.WaitGroup
		term.Go(func() { _ = runs.Run(ctx) })
		term.Go(func() { _ = services.Run(ctx, reconciletest.Monitor()) })
		term.Go(func() { _ = sched.Run(ctx) })
		term.Go(func() { _ = loop.Run(ctx, reconciletest.Monitor()) })
		term.Wait()
		cancel()
		retry.Pause(c.ctx, 2*time.Second)
	}
}

type emptyBucket struct{}

func (emptyBucket) Status(context.Context, logpath.Path) (logpath.Status, bool, error) {
	return logpath.Status{}, false, nil
}

// killPoint may end the leader's term. There is one before and after each commit and each effect of a driver.
func (c *cluster) killPoint(ctx context.Context) error {
	c.locked(func() {
		if c.fault() && c.random.IntN(25) == 0 {
			c.endTerm()
		}
	})
	return ctx.Err()
}

type mortalProposer struct{ *cluster }

func (p mortalProposer) Propose(ctx context.Context, command state.Command) (uint64, error) {
	err := p.killPoint(ctx)
	if err != nil {
		return 0, err
	}
	index, err := p.proposer.Propose(ctx, command)
	return index, cmp.Or(p.killPoint(ctx), err)
}

// ownSlots makes a group declare no slots.
const ownSlots = -1

// group creates or changes a group of four-slot hosts that boot in 45 seconds.
func (c *cluster) group(name string, spec scale.Spec) *cloud { return c.groupIn(pool, name, spec) }

func (c *cluster) groupIn(poolName, name string, spec scale.Spec) *cloud {
	if spec.ASG == "" {
		spec.Command = name
	}
	if spec.Queues == nil {
		spec.Queues = []string{"default"}
	}
	spec.Slots = max(cmp.Or(spec.Slots, 4), 0)
	spec.Idle = cmp.Or(spec.Idle, scale.DefaultIdle)
	spec.JoinTimeout = cmp.Or(spec.JoinTimeout, 3*time.Minute)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.clouds[name] == nil {
		c.clouds[name] = c.newCloud(name, spec)
		c.clouds[name].key = scale.KeyOf(poolName, name)
	}
	c.must(&state.PutScaleGroup{Pool: poolName, Group: name, Spec: spec})
	return c.clouds[name]
}

func (c *cluster) open(g *scale.Group) scale.Machines {
	c.mu.Lock()
	defer c.mu.Unlock()
	if g.ASG != "" {
		return autoScaling{c.clouds[g.Name]}
	}
	return program{c.clouds[g.Name]}
}

// submit queues n runs of one step, and returns the last. The steps that it needs are copies that run in sequence.
func (c *cluster) submit(tenant ci.TenantID, n int, length time.Duration, def ci.Step) (run ci.RunID) {
	def.ID = "s"
	def.Run = "x"
	def.Executor = cmp.Or(def.Executor, ci.ExecutorProcess)
	def.Queue = cmp.Or(def.Queue, "default")
	def.Retry = []ci.RetryRule{{On: []ci.Reason{ci.ReasonAgentLost}, Limit: 30}}
	var chain []ci.Step
	for i, name := range def.Needs {
		earlier := def
		earlier.ID = name
		earlier.Needs = def.Needs[:i]
		chain = append(chain, earlier)
	}
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Version: 1, Name: "w", Steps: append(chain, def)})
	if err != nil {
		c.t.Fatal(err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.must(&parts[0])
	for range n {
		run = ci.RunID(fmt.Sprintf("r%05d", len(c.steps)))
		c.steps[run] = &step{def: def, length: length, submitted: time.Now()}
		c.must(&state.CreateRun{Run: ci.Run{ID: run, Tenant: tenant, WorkflowHash: hash}})
	}
	return run
}

// applied plays the agents: it runs each step and instance that has been assigned.
func (c *cluster) applied(entry statetest.Applied) {
	for i, command := range entry.Entry.Commands {
		if entry.Errs[i] != nil {
			continue
		}
		switch op := command.Op.(type) {
		case *state.AssignAttempt:
			c.after(0, func() { c.execute(op) })
		case *state.ReconcileService:
			c.after(time.Second, c.runInstances)
		}
	}
}

func (c *cluster) execute(op *state.AssignAttempt) {
	s := c.steps[op.Run]
	s.wait = time.Since(s.submitted)
	m := c.machines[op.Agent]
	m.steps++
	if m.cloud.spec.SingleUse && m.steps > 1 {
		c.t.Errorf("the single-use machine %s got a second step", m.name)
	}
	fence := c.store.View().Run(op.Run).Step(op.Step).Attempt(op.Attempt).Fence
	report := &state.ReportAttempt{Run: op.Run, Step: op.Step, Attempt: op.Attempt, Fence: fence, Agent: op.Agent}
	if m.off || m.leaving {
		c.after(15*time.Second, func() { c.try(&state.UnacceptAttempt{Run: op.Run, Step: op.Step, Attempt: op.Attempt, Fence: fence}) })
		return
	}
	if m.broken || c.outage {
		report.Phase = state.PhaseRejected
		report.Outcome = ci.AttemptRejected
		report.Reason = ci.ReasonImagePull
		c.must(report)
		s.rejected = true
		return
	}
	m.running++
	incarnation := c.store.View().Agent(op.Agent).Incarnation
	c.must(&state.AcceptAttempt{Run: op.Run, Step: op.Step, Attempt: op.Attempt, Fence: fence, Agent: op.Agent, Incarnation: incarnation})
	c.after(s.length, func() {
		m.running--
		m.lastBusy = time.Now()
		if m.off {
			return
		}
		report.Phase = state.PhaseFinal
		report.Outcome = ci.AttemptSucceeded
		report.Exited = true
		if c.failing {
			report.Outcome = ci.AttemptFailed
			report.Reason = ci.ReasonReportedFailure
		}
		c.must(report)
		s.passed = op.Step == s.def.ID && !c.failing
	})
}

// unfinished needs the lock.
func (c *cluster) unfinished() (n int) {
	for _, s := range c.steps {
		if !s.passed {
			n++
		}
	}
	return n
}
