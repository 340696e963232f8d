package pipeline

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/lifecycle"
	"github.com/slipway-ci/slipway/shared/promotion"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// sweepEvery is how often all open promotions are evaluated, for changes of users and roles.
	sweepEvery = 15 * time.Second
	retryAfter = 3 * time.Second
	// jobTimeout bounds one pass over a key, a build or a deploy step.
	jobTimeout = 2 * time.Minute
	// maxSteps bounds the transitions of one pass.
	maxSteps = 50
	// staleAfter is the age at which an evaluation is repeated before a promotion starts on it.
	staleAfter = time.Second
)

// job names a unit of work: a key's promotions, the builds of a link, or a deploy step.
// Each has at most one goroutine, so a slow forge delays only its own services.
type job struct {
	key    service.Key
	builds ci.RepoID
	step   promotion.StepRef
}

type result struct {
	job job
	// again is when to repeat the job, or zero.
	again time.Time
}

// term is what the loop knows during one term of leadership.
type term struct {
	*Service
	tasks   *lifecycle.Tasks
	running map[job]bool // true if the job must run again
	due     map[job]time.Time
	done    chan result
}

// Run advances promotions until ctx ends. It runs on the leader.
func (s *Service) Run(ctx context.Context) error {
	w := s.cfg.Store.Watch()
	defer w.Close()
	t := &term{Service: s, tasks: lifecycle.NewTasks(ctx), running: map[job]bool{}, due: map[job]time.Time{}, done: make(chan result)}
	sweep, tick := time.NewTicker(sweepEvery), time.NewTicker(250*time.Millisecond)
	defer sweep.Stop()
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return t.tasks.Stop()
		case <-w.C():
			t.learn(w.Changed())
		case <-sweep.C:
			t.startKeys(s.cfg.Store.View())
		case <-tick.C:
			for j, at := range t.due {
				if !s.cfg.Now().Before(at) {
					t.start(j)
				}
			}
		case r := <-t.done:
			again := t.running[r.job]
			if delete(t.running, r.job); again {
				t.start(r.job)
			} else if !r.again.IsZero() {
				t.due[r.job] = r.again
			}
		}
	}
}

// learn starts the jobs that a change concerns.
func (t *term) learn(c state.Changes) {
	v := t.cfg.Store.View()
	changed := func(tables ...string) bool {
		return c.All || slices.ContainsFunc(tables, func(name string) bool { return slices.Contains(c.Tables, name) })
	}
	if changed(state.PoliciesTable, state.EnvironmentsTable, state.SecretsTable) {
		t.startKeys(v)
	}
	for _, k := range c.Services {
		t.startKey(v, k)
	}
	if changed(state.BuildsTable) {
		for _, b := range v.Builds() {
			if b.Error == "" {
				t.start(job{builds: b.Repo})
			}
		}
	}
	if c.All {
		v.ActiveRuns(func(r *ci.Run) bool { c.Runs = append(c.Runs, r.ID); return true })
	}
	for _, id := range c.Runs {
		if r := v.Run(id); r != nil {
			t.startSteps(v, r)
		}
	}
}

func (t *term) startKeys(v *state.View) {
	for _, p := range v.OpenPromotions() {
		t.start(job{key: p.Key})
	}
	for _, p := range v.Pipelines() {
		for _, e := range v.Environments() {
			t.startKey(v, service.Key{Environment: e.Name, Service: p.Service})
		}
	}
}

func (t *term) startKey(v *state.View, k service.Key) {
	if v.HasOpenPromotion(k) || offered(v, k) != nil {
		t.start(job{key: k})
	}
}

// startSteps requests the promotions of a run's open deploy steps, and checks those of steps that have ended.
func (t *term) startSteps(v *state.View, r *ci.Run) {
	for i, s := range r.Steps {
		if r.Workflow.Steps[i].Deploy == nil {
			continue
		}
		ref := promotion.StepRef{Run: r.ID, Step: s.ID, Generation: s.Generation}
		switch p, open := v.Promotion(ref.ID()), v.OpenDeployStep(ref) != nil; {
		case open && (p == nil || p.State.Final()):
			if j := (job{step: ref}); t.due[j].IsZero() {
				t.start(j)
			}
		case !open && p != nil:
			t.startKey(v, p.Key)
		}
	}
}

func (t *term) start(j job) {
	delete(t.due, j)
	if _, running := t.running[j]; running {
		t.running[j] = j.step == promotion.StepRef{} // a step's own updates must not hasten its retry
		return
	}
	t.running[j] = false
	t.tasks.Go(fmt.Sprint(j), func(ctx context.Context) {
		again, err := t.work(ctx, j)
		if err != nil {
			if again = t.cfg.Now().Add(retryAfter); ctx.Err() == nil {
				t.cfg.Log.WarnContext(ctx, "cannot advance a promotion", "service", j.key, "repo", j.builds, "run", j.step.Run, "error", err)
			}
		}
		select {
		case t.done <- result{j, again}:
		case <-ctx.Done():
		}
	})
}

func (s *Service) work(ctx context.Context, j job) (again time.Time, _ error) {
	ctx, cancel := context.WithTimeout(ctx, jobTimeout)
	defer cancel()
	switch {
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
	return decider{v: s.cfg.Store.View(), key: k, now: s.cfg.Now(), changes: func(sp span) changes { return s.changes(ctx, sp) }}
}
