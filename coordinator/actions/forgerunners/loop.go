package forgerunners

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/actions/runnerplan"
	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	passInterval = 500 * time.Millisecond
	// refusalMemory is how long a runner counts as busy after the forge has refused to remove it.
	refusalMemory = 30 * time.Second
	// settleLimit is how long the leader looks for the job of a runner that has ended. It starts again whenever the board waits for its budget.
	settleLimit     = time.Minute
	parallelSubmits = 8
)

// Run keeps one runner for each waiting job until ctx ends. It runs on the leader only.
func (s *Service) Run(ctx context.Context, loops *reconcile.Monitor) error {
	w := s.cfg.Store.Watch()
	defer w.Close()
	defer s.forgetObservations()
	var keepers sync.Map // from a forge's name to its *keeper
	var queue *reconcile.Queue[string]
	queue = reconcile.New(reconcile.Config[string]{
		Name: "forge runners", Warning: "cannot serve a forge's jobs; retrying", Log: s.cfg.Log,
		Workers: reconcile.ManyWorkers, MaxBackoff: 5 * time.Second,
		Changed: w.C(), Enqueue: func() { s.enqueueForges(queue, w.Changed()) },
		Reconcile: func(ctx context.Context, name string) (reconcile.Result, error) {
			k, _ := keepers.LoadOrStore(name, newKeeper(s, name))
			return k.(*keeper).pass(ctx)
		},
	})
	return queue.Run(ctx, loops)
}

func (s *Service) enqueueForges(queue *reconcile.Queue[string], c state.Changes) {
	v := s.cfg.Store.View()
	if c.All || slices.Contains(c.Tables, state.ServedLabelsTable) || slices.Contains(c.Tables, state.JobHintsTable) {
		for _, l := range state.ServedLabels(v) {
			queue.AddNow(l.Key.Forge)
		}
	}
	if c.All {
		for _, r := range state.ForgeRunners(v) {
			queue.Add(r.Key.Forge)
		}
	}
	for _, id := range c.Runs {
		r := state.ForgeRunnerOf(v, id)
		if r != nil && hasEnded(v.Run(id)) {
			queue.Add(r.Key.Forge)
		}
	}
}

// keeper is what the leader remembers of one forge during a term. One goroutine uses it.
type keeper struct {
	*Service
	forge   string
	host    forge.RunnerHost
	board   *board
	runners map[ci.RunID]*tracked
	labels  map[ci.LabelKey]*labelHistory
	sweeps  map[ci.RunnerScope]*sweep
}

// tracked is what the leader remembers of a runner.
type tracked struct {
	phase runnerplan.Phase
	since time.Time
	// endedAt is when the leader noticed the end of its run. refusedAt is when the forge last refused to remove it.
	endedAt, refusedAt time.Time
	// settled is true once the leader has learned all that it can about the job of a runner that has ended.
	settled bool
	// jobCanceled is true once the leader has seen that the forge has canceled its job.
	jobCanceled bool
}

// labelHistory is what the leader remembers of a label, until its settings change.
type labelHistory struct {
	label *ci.ServedLabel
	// failures is runnerplan.Demand.Failures. failed is the last such runner, and failure says how it ended.
	failures int
	failedAt time.Time
	failed   ci.RunID
	failure  string
	// newest is the last runner that existed at failedAt. The runners up to it belong to that round.
	newest ci.RunID
	// refusal is why the last runner could not be created, and webhookErr why the webhook is out of date.
	refusal, webhookErr error
}

func newKeeper(s *Service, name string) *keeper {
	return &keeper{
		Service: s, forge: name, board: newBoard(),
		runners: map[ci.RunID]*tracked{}, labels: map[ci.LabelKey]*labelHistory{}, sweeps: map[ci.RunnerScope]*sweep{},
	}
}

// snapshot is the part of the state that concerns one forge.
type snapshot struct {
	view    *state.View
	labels  []*ci.ServedLabel
	runners []*state.ForgeRunner
}

func (k *keeper) snapshot() snapshot {
	v := k.cfg.Store.View()
	return snapshot{
		view:    v,
		labels:  slices.DeleteFunc(state.ServedLabels(v), func(l *ci.ServedLabel) bool { return l.Key.Forge != k.forge }),
		runners: slices.DeleteFunc(state.ForgeRunners(v), func(r *state.ForgeRunner) bool { return r.Key.Forge != k.forge }),
	}
}

// keys returns the labels that exist or still have runners.
func (s snapshot) keys() (keys []ci.LabelKey) {
	for _, l := range s.labels {
		keys = append(keys, l.Key)
	}
	for _, r := range s.runners {
		if !slices.Contains(keys, r.Key) {
			keys = append(keys, r.Key)
		}
	}
	return keys
}

func (s snapshot) scopes() (scopes []ci.RunnerScope) {
	for _, key := range s.keys() {
		scopes = append(scopes, key.Scope)
	}
	slices.Sort(scopes)
	return slices.Compact(scopes)
}

// pass acts on the hinted jobs before it polls, because polling a large organization is slow.
func (k *keeper) pass(ctx context.Context) (_ reconcile.Result, err error) {
	s := k.snapshot()
	if len(s.keys()) == 0 {
		*k = *newKeeper(k.Service, k.forge)
		k.publish(k.forge, nil)
		return reconcile.Done, nil
	}
	again := reconcile.After(passInterval)
	if s.view.Forge(k.forge) == nil {
		return again, k.abandon(ctx, s)
	}
	k.host, err = k.cfg.Forges.RunnerHost(ctx, k.forge)
	if err != nil {
		return reconcile.Done, err
	}
	hints := slices.DeleteFunc(state.JobHints(s.view), func(h *state.JobHint) bool { return h.Forge != k.forge })
	k.board.readHints(ctx, k.host, hints)
	err = k.act(ctx)
	if err == nil && k.board.poll(ctx, k.host, s.labels, s.scopes(), k.lastEnd()) {
		err = k.act(ctx)
	}
	if err == nil {
		err = k.sweep(ctx)
	}
	if err != nil {
		return reconcile.Done, err
	}
	return again, nil
}

// abandon ends the runners of a forge that has been removed. They cannot be deregistered, so each may keep its job.
func (k *keeper) abandon(ctx context.Context, s snapshot) (err error) {
	for _, r := range s.runners {
		run := s.view.Run(r.Run)
		switch {
		case hasEnded(run):
			err = cmp.Or(err, k.propose(ctx, &state.ForgetRunner{Run: r.Run}))
		case run.Cancel == nil && run.ForgeJob == nil:
			stop := &state.StopRunner{Run: r.Run, Deregistered: r.Registration, Reason: ci.ReasonRunnerIdle, Note: "its forge has been removed"}
			err = cmp.Or(err, k.propose(ctx, stop))
		}
	}
	return err
}

// lastEnd returns when the leader last noticed the end of a runner whose job is still unknown.
func (k *keeper) lastEnd() (last time.Time) {
	for _, t := range k.runners {
		if !t.settled && t.endedAt.After(last) {
			last = t.endedAt
		}
	}
	return last
}

// act records which runners have jobs, and starts and stops runners.
func (k *keeper) act(ctx context.Context) error {
	jobs := k.board.sorted()
	err := k.recordJobs(ctx, jobs)
	if err != nil {
		return err
	}
	defer k.board.dropInactive()
	s := k.snapshot()
	maps.DeleteFunc(k.runners, func(id ci.RunID, _ *tracked) bool { return state.ForgeRunnerOf(s.view, id) == nil })
	maps.DeleteFunc(k.labels, func(key ci.LabelKey, h *labelHistory) bool { return h.label != state.ServedLabelOf(s.view, key) })
	observed := map[ci.LabelKey]*observation{}
	defer k.publish(k.forge, observed)
	for _, key := range s.keys() {
		o := k.observe(s, key, jobs)
		observed[key] = o
		plan := runnerplan.Decide(o.demand, o.runners)
		for _, stop := range plan.Stop {
			err = cmp.Or(err, k.stop(ctx, s, stop))
		}
		h := k.history(s, key)
		if plan.Start > 0 || o.demand.Waiting == 0 {
			h.refusal = k.start(ctx, s, h.label, plan.Start)
		}
		o.history = *h
	}
	return err
}

func (k *keeper) history(s snapshot, key ci.LabelKey) *labelHistory {
	if k.labels[key] == nil {
		k.labels[key] = &labelHistory{label: state.ServedLabelOf(s.view, key)}
	}
	return k.labels[key]
}

// recordJobs links runs to the jobs that their runners have taken.
func (k *keeper) recordJobs(ctx context.Context, jobs []forge.Job) error {
	s := k.snapshot()
	for _, r := range s.runners {
		run := s.view.Run(r.Run)
		if run == nil || run.ForgeJob != nil || r.Registration == 0 {
			continue
		}
		registration := registrationOf(s.view, r)
		i := slices.IndexFunc(jobs, func(j forge.Job) bool { return j.RanOn(registration) })
		if i < 0 {
			continue
		}
		err := k.propose(ctx, &state.SetRunnerJob{Run: r.Run, Job: jobs[i].ForgeJob})
		if err != nil {
			return err
		}
		k.history(s, r.Key).failures = 0
	}
	return nil
}

// observe returns a label's jobs and runners.
func (k *keeper) observe(s snapshot, key ci.LabelKey, jobs []forge.Job) *observation {
	h := k.history(s, key)
	o := &observation{problem: cmp.Or(k.board.problem(key.Scope), k.sweepOf(key.Scope).err, h.webhookErr)}
	for _, j := range jobs {
		label, servable := runnerplan.Match(s.labels, j.Repo, j.Labels)
		switch {
		case j.State != forge.JobQueued || label == nil || label.Key != key:
		case servable:
			o.waiting = append(o.waiting, j)
		default:
			o.unservable = append(o.unservable, j)
		}
	}
	o.demand = runnerplan.Demand{Waiting: len(o.waiting), Known: k.board.listedAll(key.Scope), Failures: h.failures, SinceFailure: time.Since(h.failedAt)}
	if h.label != nil {
		o.demand.Max = h.label.Max
	}
	for _, r := range s.runners {
		if r.Key != key {
			continue
		}
		t, counts := k.track(s, r)
		if counts {
			o.runners = append(o.runners, runnerplan.Runner{Run: r.Run, Phase: t.phase, Age: time.Since(t.since)})
		}
	}
	return o
}

// track updates a runner's phase. counts is false once the runner has ended and cannot have taken a job that seems to wait.
func (k *keeper) track(s snapshot, r *state.ForgeRunner) (_ *tracked, counts bool) {
	t := cmp.Or(k.runners[r.Run], &tracked{phase: runnerplan.Pending, since: time.Now()})
	k.runners[r.Run] = t
	run := s.view.Run(r.Run)
	if run != nil && run.ForgeJob != nil && k.board.jobs[run.ForgeJob.ID].Canceled {
		t.jobCanceled = true
	}
	phase := runnerplan.Stopping
	switch {
	case hasEnded(run):
		if t.endedAt.IsZero() {
			t.endedAt = time.Now()
		}
		t.settled = t.settled || k.isSettled(s, r, t)
		// The sweep decides whether a runner without a job has failed, and thus whether the next runner must wait.
		isJudged := run == nil || run.ForgeJob != nil || slices.Contains(k.sweepOf(r.Key.Scope).tried, r.Run)
		if t.settled && isJudged {
			t.phase = phase
			return t, false
		}
		phase = runnerplan.Vanished
	case run.Cancel == nil:
		phase = k.livePhase(r, run, t)
	}
	if phase != t.phase {
		t.phase, t.since = phase, time.Now()
	}
	return t, true
}

func (k *keeper) livePhase(r *state.ForgeRunner, run *ci.Run, t *tracked) runnerplan.Phase {
	attempt := cmp.Or(lastAttempt(run), &ci.Attempt{})
	switch {
	case time.Since(t.refusedAt) < refusalMemory, run.ForgeJob != nil && k.board.jobs[run.ForgeJob.ID].State == forge.JobRunning:
		return runnerplan.Busy
	case run.ForgeJob != nil && attempt.State > ci.AttemptRunning:
		return runnerplan.Stopping
	case t.jobCanceled:
		return runnerplan.Aborted
	case run.ForgeJob != nil:
		return runnerplan.Done
	case r.Registration == 0:
		return runnerplan.Pending
	case attempt.State < ci.AttemptRunning:
		return runnerplan.Starting
	}
	return runnerplan.Listening
}

func (k *keeper) isSettled(s snapshot, r *state.ForgeRunner, t *tracked) bool {
	run := s.view.Run(r.Run)
	searched := min(time.Since(t.endedAt), time.Since(k.board.throttledAt))
	if run == nil || run.ForgeJob != nil || r.Registration == 0 || searched >= settleLimit {
		return true
	}
	return k.board.listedAll(r.Key.Scope) && k.board.waitingListedSince(s.labels, r.Key.Scope, t.endedAt)
}

// start creates runners. The forge may give any of them the job of a fork, so they are untrusted.
func (k *keeper) start(ctx context.Context, s snapshot, l *ci.ServedLabel, count int) error {
	var g errgroup.Group
	g.SetLimit(parallelSubmits)
	for range count {
		g.Go(func() error {
			_, err := k.cfg.Submit(ctx, submit.Request{
				Tenant: l.Tenant, Actor: ci.System, Workflow: l.Workflow(s.view.Forge(k.forge).Kind), Trust: ci.TrustUntrusted,
			})
			return err
		})
	}
	return g.Wait()
}

// stop deregisters a runner before it cancels the run, so that the forge cannot give a job to a runner that is going away.
func (k *keeper) stop(ctx context.Context, s snapshot, stop runnerplan.Stop) error {
	r := state.ForgeRunnerOf(s.view, stop.Run)
	if r.Registration != 0 {
		err := k.host.RemoveRunner(ctx, r.Key.Scope, r.Registration)
		if err != nil {
			k.runners[r.Run].refusedAt = time.Now() // also after an outage, which leaves open whether it has a job
			return ignore(err, forge.ErrBusy)
		}
	}
	op := &state.StopRunner{Run: r.Run, Deregistered: r.Registration, Reason: ci.ReasonRunnerIdle}
	switch stop.Cause {
	case runnerplan.Surplus:
		op.Note = "no job waits for the runner"
	case runnerplan.Lingering:
		op.Note = "its job has ended or has been canceled on the forge"
	case runnerplan.Stuck:
		op.Reason = ci.ReasonInfra
		op.Note = "the forge gave the runner none of the waiting jobs within " + runnerplan.StuckAfter.String()
	}
	err := k.propose(ctx, op)
	if ci.KindOf(err) == ci.Conflict { // it has been registered, or has ended
		return nil
	}
	return err
}

func ignore(err, expected error) error {
	if errors.Is(err, expected) {
		return nil
	}
	return err
}
