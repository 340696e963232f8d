package pipeline

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	gates "github.com/slipway-ci/slipway/coordinator/delivery/policy"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// sweepEvery is how often all open promotions are evaluated, for changes of users and roles.
	sweepEvery = 15 * time.Second
	// minRecheck keeps a recheck that is already due from becoming a hot loop.
	minRecheck = 250 * time.Millisecond
	// jobTimeout bounds one pass over a key, a build or a deploy step.
	jobTimeout = 2 * time.Minute
	// maxSteps bounds the transitions of one pass.
	maxSteps = 50
	// staleAfter is the age at which an evaluation is repeated before a promotion starts on it.
	staleAfter = time.Second
)

// job names a unit of work: a key's promotions, the builds of a link, a deploy step, or a key's missing dependencies.
// Jobs run concurrently, so a slow forge delays only its own services.
type job struct {
	key     service.Key
	builds  ci.RepoID
	step    promotion.StepRef
	missing service.Key
}

// String names the job in the log.
func (j job) String() string {
	switch {
	case j.missing.Service != "":
		return "dependencies of " + j.missing.String()
	case j.builds != "":
		return "builds of link " + string(j.builds)
	case j.step.Run != "":
		return fmt.Sprintf("step %s of run %s", j.step.Step, j.step.Run)
	}
	return j.key.String()
}

// term is what the loop knows during one term of leadership.
type term struct {
	*Service
	queue *reconcile.Queue[job]
	// served holds the release that enqueue has last seen at each key.
	served map[service.Key]string
}

// Run advances promotions until ctx ends. It runs on the leader.
func (s *Service) Run(ctx context.Context, loops *reconcile.Monitor) error {
	w := s.cfg.Store.Watch()
	defer w.Close()
	t := &term{Service: s, served: map[service.Key]string{}}
	t.queue = reconcile.New(reconcile.Config[job]{
		Name: "promotions", Warning: "cannot advance a promotion", Log: s.cfg.Log,
		Workers: reconcile.ManyWorkers, MinBackoff: 500 * time.Millisecond, MaxBackoff: 3 * time.Second,
		Changed: w.C(), Enqueue: func() { t.enqueue(w.Changed()) },
		SweepEvery: sweepEvery, Sweep: func() { t.enqueueKeys(s.cfg.Store.View()) },
		Reconcile: s.reconcile,
	})
	return t.queue.Run(ctx, loops)
}

// enqueue adds the jobs that a change concerns.
func (t *term) enqueue(c state.Changes) {
	v := t.cfg.Store.View()
	changed := func(tables ...string) bool {
		return c.All || slices.ContainsFunc(tables, func(name string) bool { return slices.Contains(c.Tables, name) })
	}
	if changed(state.PoliciesTable, state.EnvironmentsTable, state.SecretsTable, state.DependenciesTable) {
		t.enqueueKeys(v)
	}
	for _, k := range c.Services {
		t.enqueueKey(v, k)
	}
	if len(c.Services) > 0 {
		t.enqueueDependents(v, c.Services)
	}
	t.enqueueMissing(v, c.Services, changed(state.DependenciesTable))
	if changed(state.BuildsTable) {
		for _, b := range v.Builds() {
			if b.Error == "" {
				t.queue.AddNow(job{builds: b.Repo})
			}
		}
	}
	if c.All {
		c.Runs = state.LinkedRuns(v)
	}
	for _, id := range c.Runs {
		if r := v.Run(id); r != nil {
			t.enqueueSteps(v, r)
		}
	}
}

func (t *term) enqueueKeys(v *state.View) {
	for _, p := range v.OpenPromotions() {
		t.queue.AddNow(job{key: p.Key})
	}
	for _, p := range v.Pipelines() {
		for _, e := range v.Environments() {
			t.enqueueKey(v, service.Key{Environment: e.Name, Service: p.Service})
		}
	}
}

func (t *term) enqueueKey(v *state.View, k service.Key) {
	if v.HasOpenPromotion(k) || offered(v, k) != nil {
		t.queue.AddNow(job{key: k})
	}
}

// enqueueSteps requests the promotions of a run's open deploy steps, and checks those of steps that have ended.
func (t *term) enqueueSteps(v *state.View, r *ci.Run) {
	for i, s := range r.Steps {
		if r.Workflow.Steps[i].Deploy == nil && s.Environment == "" {
			continue
		}
		ref := promotion.StepRef{Run: r.ID, Step: s.ID, Generation: s.Generation}
		switch p, open := v.Promotion(ref.ID()), v.OpenDeployStep(ref) != nil; {
		case open && s.Opened != 0 && (p == nil || p.State.Final()):
			t.queue.Add(job{step: ref}) // a step's own updates must not hasten its retry
		case !open && p != nil:
			t.enqueueKey(v, p.Key)
		}
	}
}

func (s *Service) reconcile(ctx context.Context, j job) (reconcile.Result, error) {
	again, err := s.work(ctx, j)
	if again.IsZero() {
		return reconcile.Done, err
	}
	return reconcile.After(max(again.Sub(s.cfg.Now()), minRecheck)), err
}

func (s *Service) work(ctx context.Context, j job) (again time.Time, _ error) {
	ctx, cancel := context.WithTimeout(ctx, jobTimeout)
	defer cancel()
	switch {
	case j.missing.Service != "":
		return s.recordMissing(ctx, j.missing), nil
	case j.builds != "":
		return time.Time{}, s.releaseBuilds(ctx, j.builds)
	case j.step.Run != "":
		return time.Time{}, s.deployStep(ctx, j.step)
	}
	return s.advance(ctx, j.key)
}

// advance applies the decider's actions for a key until none is left.
func (s *Service) advance(ctx context.Context, k service.Key) (recheck time.Time, _ error) {
	var err error
	for range maxSteps {
		d := s.decider(ctx, k)
		switch a := d.next(); {
		case a.runFor != nil:
			err = s.startRun(ctx, d.v, a.runFor)
		case a.op == nil:
			return a.recheck, nil
		case s.cfg.Now().Sub(d.now) > staleAfter && starts(a.op):
			err = ci.Errorf(ci.Conflict, "the evaluation is out of date")
		default:
			err = s.propose(ctx, ci.System, a.op)
		}
		if err != nil && ci.KindOf(err) != ci.Conflict {
			break
		}
	}
	if err == nil {
		return s.cfg.Now(), nil
	}
	return time.Time{}, err
}

func starts(op state.Op) bool {
	advance, ok := op.(*state.AdvancePromotion)
	return ok && advance.From.Pending() && advance.To == promotion.Deploying
}

func (s *Service) decider(ctx context.Context, k service.Key) decider {
	v := s.cfg.Store.View()
	return decider{
		v: v, key: k, now: s.cfg.Now(),
		changes:      func(sp span) changes { return s.changes(ctx, sp) },
		deleted:      func(link *ci.Repo, file, base, head string) bool { return s.deleted(ctx, link, file, base, head) },
		dependencies: func(release string) []gates.Dependency { return s.dependencies(ctx, v, k, release) },
	}
}
