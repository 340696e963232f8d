package scheduler

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/queue"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/expr"
)

// Store is the replicated state as the scheduler reads it.
type Store interface {
	View() *state.View
	Watch() *state.Watcher
}

// Deps is what a Scheduler works with.
type Deps struct {
	Store    Store
	Proposer state.Proposer
	Now      func() ci.ClusterTime // the leader's running cluster time
	Log      *slog.Logger
}

// Scheduler gives waiting steps to agents. Its loop lives in a leader's term;
// what it knows of reasons is the leader's alone.
type Scheduler struct {
	deps Deps

	mu   sync.Mutex
	term *term // nil while not leading
}

// New returns a scheduler that does nothing until Run.
func New(deps Deps) *Scheduler { return &Scheduler{deps: deps} }

// term is what one term of leading knows.
type term struct {
	fair    *queue.Fair
	waiting map[ci.AttemptID]*waiting
	byRun   map[ci.RunID]map[string]ci.AttemptID // by step
	seen    map[ci.RunID][]*ci.StepRun           // steps as they were last looked at; a change makes a new one
	paused  map[ci.AttemptID]bool                // not in line yet
	refused map[string]bool                      // by tenant and class, in the last pass
	why     map[string]WhyNot                    // the same, for those that somebody asked about
	never   map[string]bool                      // the same, of those that no agent could run
	agents  uint64                               // which agents never is about
	warm    map[stepName]ci.AgentID
	caches  cacheIndex
	keeps   map[ci.AttemptID]*keep

	session func(ci.AgentID) uint64 // that an agent has now
	log     *slog.Logger
}

// waiting is a queued attempt.
type waiting struct {
	run ci.RunID
	stepName
	def       *ci.Step
	need      Need
	caches    []cacheUse
	asked     ci.Resources // need.Resources before the defaults of a quota
	class     string
	priority  int
	notBefore ci.ClusterTime
	since     ci.ClusterTime
	queuedAt  time.Time
}

// stepName is what a step is called in every run of its workflow.
type stepName struct {
	tenant         ci.TenantID
	workflow, step string
}

func newTerm() *term {
	return &term{
		fair: queue.NewFair(), waiting: map[ci.AttemptID]*waiting{}, byRun: map[ci.RunID]map[string]ci.AttemptID{}, seen: map[ci.RunID][]*ci.StepRun{},
		paused: map[ci.AttemptID]bool{}, refused: map[string]bool{}, why: map[string]WhyNot{}, never: map[string]bool{}, warm: map[stepName]ci.AgentID{},
		keeps: map[ci.AttemptID]*keep{}, caches: cacheIndex{},
	}
}

// maxWarm bounds what is remembered of where steps ran.
const maxWarm = 100_000

// maxInFlight bounds the assignments proposed at once; they share log entries.
const maxInFlight = 256

// Run schedules until ctx ends. It wakes when the state changes and when a
// pause of a retry is over; it never polls.
func (s *Scheduler) Run(ctx context.Context) error {
	w := s.deps.Store.Watch()
	defer w.Close()
	t := newTerm()
	t.session, t.log = s.session, s.deps.Log
	t.caches.recall(s.deps.Store.View())
	s.mu.Lock()
	s.term = t
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		s.term = nil
		s.mu.Unlock()
	}()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-w.C():
		case <-timer.C:
		}
		changed := w.Changed()
		view := s.deps.Store.View()
		s.mu.Lock()
		t.learn(view, changed)
		now := s.deps.Now()
		wait := t.ready(now)
		placed, next := t.pass(view, now)
		s.mu.Unlock()
		if next > 0 {
			wait = min(wait, max(next.Sub(now), time.Millisecond))
		}
		if !s.assign(ctx, placed) {
			wait = min(wait, retryAfter)
		}
		timer.Reset(wait)
	}
}

func (s *Scheduler) session(id ci.AgentID) uint64 {
	if a := s.deps.Store.View().Agent(id); a != nil {
		return a.Incarnation
	}
	return 0
}

// retryAfter is the pause after an assignment whose outcome is unknown.
const retryAfter = 200 * time.Millisecond

// assign proposes the placements and reports whether each was answered. One
// that the state refuses has changed meanwhile, and one whose outcome is unknown
// may have been applied: either way its run is looked at anew.
func (s *Scheduler) assign(ctx context.Context, placed []*state.AssignAttempt) bool {
	var g errgroup.Group
	g.SetLimit(maxInFlight)
	for _, op := range placed {
		g.Go(func() error {
			_, err := s.deps.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
			if err == nil {
				return nil
			}
			s.deps.Log.Debug("an assignment did not go through", "run", op.Run, "step", op.Step, "error", err)
			s.mu.Lock()
			delete(s.term.seen, op.Run)
			v := s.deps.Store.View()
			s.term.learnRun(v, op.Run, v.Run(op.Run))
			s.mu.Unlock()
			return err
		})
	}
	return g.Wait() == nil
}

// learn takes over what changed.
func (t *term) learn(v *state.View, c state.Changes) {
	if c.All || len(c.Tenants) > 0 || slices.Contains(c.Tables, state.EnvironmentsTable) || slices.Contains(c.Tables, state.HostsTable) {
		clear(t.never) // a grant or a reservation may have changed
	}
	if !c.All {
		for _, id := range c.Runs {
			t.learnRun(v, id, v.Run(id))
		}
		return
	}
	clear(t.seen)
	for id := range t.byRun {
		t.learnRun(v, id, v.Run(id))
	}
	v.ActiveRuns(func(r *ci.Run) bool { t.learnRun(v, r.ID, r); return true })
}

// learnRun looks at the steps of a run that are not as they were; nil is a run that is
// gone. A large run changes often, and most of it waits.
func (t *term) learnRun(v *state.View, id ci.RunID, r *ci.Run) {
	if r == nil {
		for step := range t.byRun[id] {
			t.drop(id, step)
		}
		delete(t.seen, id)
		return
	}
	seen := t.seen[id]
	for i, s := range r.Steps {
		if i >= len(seen) || seen[i] != s {
			t.learnStep(v, r, i)
		}
	}
	if t.seen[id] = r.Steps; r.State.Terminal() {
		delete(t.seen, id)
	}
}

func (t *term) drop(id ci.RunID, step string) {
	a := t.byRun[id][step]
	t.fair.Remove(a)
	delete(t.waiting, a)
	delete(t.paused, a)
	t.unlist(id, step)
}

func (t *term) unlist(id ci.RunID, step string) {
	delete(t.byRun[id], step)
	if len(t.byRun[id]) == 0 {
		delete(t.byRun, id)
	}
}

func queued(a *ci.Attempt) bool {
	return a != nil && a.State == ci.AttemptQueued && a.Want == ci.WantRun
}

// learnStep drops what does not wait any more and takes what does. What an attempt needs
// never changes, so one that still waits stays as it is.
func (t *term) learnStep(v *state.View, r *ci.Run, i int) {
	s := r.Steps[i]
	a := s.Last()
	if old, waits := t.byRun[r.ID][s.ID]; waits && !(queued(a) && a.ID == old) {
		t.drop(r.ID, s.ID)
	}
	if a == nil {
		return
	}
	name := stepName{r.Tenant, r.Workflow.Name, s.ID}
	if a.State == ci.AttemptSucceeded {
		if len(t.warm) >= maxWarm {
			clear(t.warm) // it is a preference only
		}
		t.warm[name] = a.Agent
		t.caches.add(cachesOf(r, &r.Workflow.Steps[i], a), a.Agent)
	}
	if !queued(a) || t.waiting[a.ID] != nil {
		return
	}
	rendered, err := expr.RenderPlace(r, &r.Workflow.Steps[i])
	if err != nil {
		return // the engine renders before it queues; it ends the step
	}
	n := Need{
		Attempt: a.ID, Tenant: r.Tenant, Executor: rendered.Executor, Queue: rendered.Queue, Tags: rendered.Tags,
		Docker: r.Workflow.Steps[i].Docker == ci.DockerHost, Resources: a.Resources,
		Requires: v.Requires(r, &rendered), Host: rendered.NeedsHost(), Untrusted: r.Trust == ci.TrustUntrusted,
	}
	if a.Target != nil {
		n.Environment = a.Target.Environment
	}
	if a.PreferOther {
		for _, old := range s.Attempts {
			if old.Agent != "" {
				n.Avoid = append(n.Avoid, old.Agent)
			}
		}
	}
	n.Passes = passes(s, t.session)
	for _, p := range n.Passes {
		t.log.Warn("an agent is connected and does not answer when it is given a step; it is passed over for a while", "agent", p.Agent, "run", r.ID, "step", s.ID)
	}
	t.waiting[a.ID] = &waiting{
		run: r.ID, stepName: name, def: &r.Workflow.Steps[i], need: n, asked: n.Resources, class: n.class(), priority: rendered.Priority,
		notBefore: a.NotBefore, since: a.QueuedSince, queuedAt: a.QueuedAt, caches: cachesOf(r, &r.Workflow.Steps[i], a),
	}
	t.paused[a.ID] = true
	if t.byRun[r.ID] == nil {
		t.byRun[r.ID] = map[string]ci.AttemptID{}
	}
	t.byRun[r.ID][s.ID] = a.ID
}

// ready puts in line what has no pause left, and returns how long until the
// next pause is over.
func (t *term) ready(now ci.ClusterTime) time.Duration {
	wait := time.Hour
	for id := range t.paused {
		w := t.waiting[id]
		if w.notBefore > now {
			wait = min(wait, w.notBefore.Sub(now))
			continue
		}
		t.fair.Add(queue.Item{Attempt: id, Tenant: w.tenant, Class: w.class, Since: w.since, Cost: 1, Priority: w.priority})
		delete(t.paused, id)
	}
	return max(wait, time.Millisecond)
}

// pass places what can be placed and keeps the reasons of the rest. Next is when it wants
// to be called again though nothing changed; 0 is never.
func (t *term) pass(v *state.View, now ci.ClusterTime) (placed []*state.AssignAttempt, next ci.ClusterTime) {
	clear(t.why)
	clear(t.refused)
	if t.fair.Len() == 0 {
		return nil, 0
	}
	fleet := t.fleet(v, now)
	if n := fleet.print(); n != t.agents {
		t.agents = n
		clear(t.never)
	}
	quota := &quotas{view: v}
	t.fair.Pass(func(item queue.Item) bool {
		w := t.waiting[item.Attempt]
		key := w.key()
		if t.never[key] {
			t.refused[key] = true
			return false
		}
		w.need.Warm, w.need.Restricted = t.warm[w.stepName], restricted(v, w.tenant)
		w.need.Resources = quota.request(w.tenant, w.def, w.asked)
		if why, over := quota.exceeded(w.need); over {
			t.refused[key], t.why[key] = true, why
			delete(t.keeps, item.Attempt) // a free agent would not help
			return false
		}
		w.need.Cached = t.caches.scores(w.caches)
		agent, ok := Place(w.need, fleet)
		if !ok {
			t.refused[key] = true
			if !fleet.could(w.need) {
				t.never[key] = true
				return false
			}
			t.keepFree(item.Attempt, w, fleet)
			return false
		}
		quota.charge(w.need)
		placed = append(placed, &state.AssignAttempt{Run: w.run, Step: w.step, Attempt: item.Attempt, Agent: agent, Resources: w.need.Resources})
		delete(t.waiting, item.Attempt)
		t.unlist(w.run, w.step)
		return true
	})
	return placed, fleet.next
}

func restricted(v *state.View, id ci.TenantID) bool {
	tenant := v.Tenant(id)
	return tenant != nil && tenant.Restricted
}

// fleet is the agents as a pass sees them.
func (t *term) fleet(v *state.View, now ci.ClusterTime) *Fleet {
	f := NewFleet(v, now)
	t.honor(f)
	return f
}

// key names what is refused together.
func (w *waiting) key() string { return string(w.tenant) + "/" + w.class }

// Why says why a queued step has no agent yet; false when it is not waiting for
// one, or this member does not lead.
func (s *Scheduler) Why(run ci.RunID, step string) (ci.WaitReason, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.term == nil {
		return ci.WaitReason{}, false
	}
	id, ok := s.term.byRun[run][step]
	if !ok {
		return ci.WaitReason{}, false
	}
	t, w := s.term, s.term.waiting[id]
	if _, known := t.why[w.key()]; !known && t.refused[w.key()] {
		v := s.deps.Store.View()
		w.need.Restricted, w.need.Resources = restricted(v, w.tenant), (&quotas{view: v}).request(w.tenant, w.def, w.asked)
		t.why[w.key()] = t.fleet(v, s.deps.Now()).explain(w.need)
	}
	return t.reason(id, w), true
}

func (t *term) reason(id ci.AttemptID, w *waiting) ci.WaitReason {
	out := ci.WaitReason{Since: w.queuedAt}
	why, refused := t.why[w.key()]
	switch {
	case t.paused[id]:
		out.Code, out.Message = ci.WaitBackoff, "pausing before it is tried again"
		out.Detail = "until cluster time " + w.notBefore.String()
	case refused:
		out.Code, out.Message, out.Detail = why.Code, why.Message, why.Detail
	default:
		out.Code, out.Message = ci.WaitFairShare, "its turn comes next"
	}
	return out
}
