package scheduler

import (
	"log/slog"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/queue"
	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/hostfault"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// planner holds the indexes that the scheduler derives from the state. Every member maintains the waiting
// steps and the preferences. The fleet, the reservations and the results of passes last for one leadership
// term.
type planner struct {
	fleet        *Fleet
	fair         *queue.Fair
	lanes        map[laneKey]*lane
	waiting      map[ci.AttemptID]*waiting
	byStep       map[stepKey]*waiting
	seen         map[ci.RunID][]*ci.StepRun // steps as they were last read; a change replaces a step
	tenants      map[ci.TenantID]*ci.Tenant // likewise
	paused       map[ci.AttemptID]bool      // not in the queue yet
	warm         map[stepName]ci.AgentID
	avoided      avoidIndex
	caches       cacheIndex
	locks        *lockIndex
	results      resultIndex
	platforms    platformIndex
	singleUses   singleUseIndex
	reservations map[ci.AttemptID]*reservation
	// nextSearch is when a pass next visits every lane and may search for agents to reserve.
	nextSearch ci.ClusterTime
	passes     uint64
	firstPass  uint64 // the value of passes when the term began
	// settled means that another pass would place nothing unless a host improves or time passes.
	settled bool
	// skippedLanes means that the latest pass stopped because no slot was free.
	skippedLanes bool

	// The latest forecast found hosts for packed. unpacked has the lanes with further steps, and the quota that holds them, if one does.
	packed      map[ci.AttemptID]*scale.Host
	packedFleet *Fleet
	unpacked    map[*lane]*WhyNot

	session func(ci.AgentID) uint64 // returns an agent's current incarnation
	log     *slog.Logger            // discards on a follower
	// reachable is Deps.Reachable.
	reachable func(ci.AgentID) bool
}

// waiting is a queued attempt. There can be hundreds of thousands, so shared data is stored in the lane.
type waiting struct {
	stepKey
	lane     *lane
	attempt  *ci.Attempt
	workflow *ci.Workflow
	def      *ci.Step
	avoid    []ci.AgentID
	debug    bool
	caches   []cacheUse
	holders  holders
	identity ci.WorkflowID
	priority int
	since    ci.ClusterTime // its place in the queue
	commit   string         // set for a step with an exclusive cache
}

type stepKey struct {
	run  ci.RunID
	step string
}

// stepName identifies a step across the runs of its workflow.
type stepName struct {
	tenant   ci.TenantID
	workflow ci.WorkflowID
	step     string
}

// maxIndexEntries limits each index of placement history. A full index is cleared.
const maxIndexEntries = 100_000

func newPlanner() *planner {
	return &planner{
		fleet: &Fleet{}, fair: queue.NewFair(), lanes: map[laneKey]*lane{}, waiting: map[ci.AttemptID]*waiting{}, byStep: map[stepKey]*waiting{},
		seen: map[ci.RunID][]*ci.StepRun{}, tenants: map[ci.TenantID]*ci.Tenant{}, paused: map[ci.AttemptID]bool{},
		warm: map[stepName]ci.AgentID{}, reservations: map[ci.AttemptID]*reservation{}, caches: cacheIndex{}, log: slog.New(slog.DiscardHandler),
		locks: newLockIndex(), results: resultIndex{}, platforms: platformIndex{}, singleUses: singleUseIndex{},
		avoided: avoidIndex{},
	}
}

// need returns the attempt's requirements, before its tenant's quota and grants apply.
func (w *waiting) need() Need {
	n := w.lane.need
	n.Attempt, n.Resources, n.Avoid = w.attempt.ID, w.attempt.Resources, w.avoid
	n.commit = w.commit
	n.holders = w.holders
	return n
}

// lead begins a term of leadership. Its cost grows with the agents and lanes, not with the queue.
func (t *planner) lead(v *state.View, log *slog.Logger, reachable func(ci.AgentID) bool) {
	t.log, t.reachable = log, reachable
	t.fleet, t.settled = NewFleet(v, 0), false
	t.passes++ // no lane was refused in this term
	t.firstPass = t.passes
	t.skippedLanes = false
	for _, l := range t.lanes {
		l.blocked = false
	}
}

// resign discards the leader-only state.
func (t *planner) resign() {
	t.log, t.fleet, t.nextSearch = slog.New(slog.DiscardHandler), &Fleet{}, 0
	clear(t.reservations)
}

// follow is sync for a follower. The state's time is never ahead of the next leader's, so no backoff ends
// early.
func (t *planner) follow(v *state.View, c state.Changes) {
	t.syncRuns(v, c)
	t.enqueueReady(v.Stamp().Cluster)
}

// sync updates the fleet and the waiting steps from a set of state changes.
func (t *planner) sync(v *state.View, c state.Changes) {
	t.syncFleet(v, c)
	t.syncRuns(v, c)
}

func (t *planner) syncRuns(v *state.View, c state.Changes) {
	if c.All {
		clear(t.seen)
		t.dropOutdated(v)
		for key := range t.locks.byStep {
			t.release(key)
		}
		v.ActiveRuns(func(r *ci.Run) bool { t.syncRun(v, r.ID, r); return true })
		return
	}
	for _, id := range c.Runs {
		t.syncRun(v, id, v.Run(id))
	}
	for _, id := range c.Tenants {
		if row := v.Tenant(id); row != t.tenants[id] { // its grants or quota may have changed
			t.tenants[id], t.settled = row, false
			for key, l := range t.lanes {
				l.blocked = l.blocked && key.tenant != id
			}
		}
	}
}

// dropOutdated keeps only the waiting attempts whose rows are still in the state, and unblocks their lanes. Anything may
// have changed after a step of the clock, which follows most restarts, but a long queue takes seconds to index again.
func (t *planner) dropOutdated(v *state.View) {
	current := make(map[*ci.Attempt]bool, len(t.byStep))
	if len(t.byStep) > 0 {
		v.ActiveRuns(func(r *ci.Run) bool {
			for _, s := range r.Steps {
				if a := s.Last(); queued(a) {
					current[a] = true
				}
			}
			return true
		})
	}
	for key, w := range t.byStep {
		if !current[w.attempt] {
			t.drop(key)
		}
	}
	for _, l := range t.lanes {
		l.blocked = false
	}
	t.settled = false
}

func (t *planner) syncFleet(v *state.View, c state.Changes) {
	groupsChanged := slices.Contains(c.Tables, state.ScaleGroupsTable)
	if groupsChanged {
		t.fleet.readGroups(v)
		t.settled = false
	}
	switch {
	case c.All || slices.Contains(c.Tables, state.EnvironmentsTable) || slices.Contains(c.Tables, state.PoolsTable):
		t.fleet, t.settled = NewFleet(v, t.fleet.now), false
	case groupsChanged || len(c.Services) > 0 || slices.Contains(c.Tables, state.HostsTable):
		// Instances reserve capacity too, and a change does not name their agents.
		t.fleet.refreshAll(v)
		fallthrough
	default:
		t.fleet.refresh(v, c.Agents)
	}
}

// resync reads all steps of a run again, because a placement may not have been committed.
func (t *planner) resync(v *state.View, id ci.RunID) {
	if r := v.Run(id); r != nil {
		delete(t.seen, id)
		t.syncRun(v, id, r)
	}
}

// syncRun updates the indexes for a run; r is nil if the run was deleted. It reads only the changed steps,
// because a large run changes often while most of its steps wait.
func (t *planner) syncRun(v *state.View, id ci.RunID, r *ci.Run) {
	seen := t.seen[id]
	if r == nil {
		for _, s := range seen {
			t.drop(stepKey{id, s.ID})
			t.release(stepKey{id, s.ID})
		}
		delete(t.seen, id)
		return
	}
	for i, s := range r.Steps {
		if i >= len(seen) || seen[i] != s {
			t.syncStep(v, r, i)
		}
	}
	if t.seen[r.ID] = r.Steps; r.State.Terminal() {
		delete(t.seen, id)
	}
}

// drop removes a step's attempt, if it waits.
func (t *planner) drop(key stepKey) {
	if w := t.byStep[key]; w != nil {
		t.fair.Remove(w.attempt.ID)
		t.unindex(w)
		t.settled = false
	}
}

func (t *planner) unindex(w *waiting) {
	delete(t.waiting, w.attempt.ID)
	delete(t.paused, w.attempt.ID)
	delete(t.byStep, w.stepKey)
	if w.lane.size--; w.lane.size == 0 {
		delete(t.lanes, w.lane.laneKey)
	}
}

func queued(a *ci.Attempt) bool {
	return a != nil && a.State == ci.AttemptQueued && a.Want == ci.WantRun
}

// syncStep removes an attempt that no longer waits and adds a newly queued one. An attempt's requirements
// never change, so an attempt that still waits is not read again.
func (t *planner) syncStep(v *state.View, r *ci.Run, i int) {
	s, def := r.Steps[i], &r.Workflow.Steps[i]
	a, key := s.Last(), stepKey{r.ID, s.ID}
	if old := t.byStep[key]; old != nil && !(queued(a) && a.ID == old.attempt.ID) {
		t.drop(key)
	}
	t.syncLocks(r, def, a)
	if a == nil || a.Reused != nil {
		return
	}
	t.avoided.record(r, s)
	if hostfault.Started(a) {
		t.recordResult(a, true)
	}
	if a.State == ci.AttemptSucceeded {
		if len(t.warm) >= maxIndexEntries {
			clear(t.warm) // it is a preference only
		}
		t.warm[stepName{r.Tenant, r.WorkflowID(), s.ID}] = a.Agent
		t.caches.add(cachesOf(r, def, a), a.Agent)
		t.singleUses.add(v, r, s)
	}
	if queued(a) && t.waiting[a.ID] == nil {
		t.addWaiting(v, r, i)
	}
}

// addWaiting adds the queued attempt of a step.
func (t *planner) addWaiting(v *state.View, r *ci.Run, i int) {
	s := r.Steps[i]
	def := &r.Workflow.Steps[i]
	a := s.Last()
	key := stepKey{r.ID, s.ID}
	rendered, err := expr.RenderPlace(r, def)
	if err != nil {
		return // the engine renders before it queues; it ends the step
	}
	rendered = expr.RenderImages(r, rendered) // an image of the cluster's registry needs a capability
	n := needOf(r, def, &rendered, a)
	n.Passes = agentBackoffs(s, t.session)
	for _, p := range n.Passes {
		t.log.Warn("a connected agent does not respond to a step's assignment; skipping it temporarily", "agent", p.Agent, "run", r.ID, "step", s.ID)
	}
	w := &waiting{stepKey: key, attempt: a, workflow: r.Workflow, def: def, priority: rendered.Priority, caches: cachesOf(r, def, a)}
	n.failed, w.since = t.syncFailures(v, s, imageOf(r, &rendered))
	n.exclusive = exclusiveOf(w.caches)
	if len(n.exclusive) > 0 {
		w.commit = commitOf(r)
	}
	w.holders = holdersOf(r, &rendered, a)
	w.holders.addEarlierRun(v, r, def)
	n.holders.only = w.holders.only
	n.holders.awaited = w.holders.awaited
	n.preferredArch = preferredArch(r, &rendered, w.holders)
	w.lane = t.joinLane(n)
	w.identity = r.WorkflowID()
	w.avoid = triedHosts(s)
	w.debug = r.Debug != nil
	t.waiting[a.ID], t.byStep[key], t.paused[a.ID] = w, w, true
}

// joinLane counts an attempt in the lane of its need, and returns the lane.
func (t *planner) joinLane(n Need) *lane {
	key := laneKey{n.Tenant, n.class()}
	l := t.lanes[key]
	if l == nil {
		n.lane = key
		l = &lane{laneKey: key, need: n}
		t.lanes[key] = l
	}
	l.size++
	return l
}

// enqueueReady queues the attempts whose backoff has ended, and returns the time until the next one ends.
func (t *planner) enqueueReady(now ci.ClusterTime) time.Duration {
	wait, paused := time.Hour, map[ci.AttemptID]bool{} // a map that was once large stays slow to iterate
	for id := range t.paused {
		w := t.waiting[id]
		if w.attempt.NotBefore > now {
			wait, paused[id] = min(wait, w.attempt.NotBefore.Sub(now)), true
			continue
		}
		t.fair.Add(queue.Item{Attempt: id, Tenant: w.lane.tenant, Class: w.lane.class, Since: w.since, Cost: 1, Priority: w.priority})
		t.settled = false
	}
	t.paused = paused
	return max(wait, time.Millisecond)
}
