package hosting

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// maxLostAfter is how long an agent may be silent before its stateless instances move.
const maxLostAfter = 30 * time.Second

// Store is the replicated state as the loop reads it.
type Store interface {
	View() *state.View
	Watch() *state.Watcher
}

// Proposer commits several commands and returns the error of each.
type Proposer interface {
	ProposeAll(ctx context.Context, cmds []state.Command) []error
}

// Leader runs Plan for the services that a change concerns.
type Leader struct {
	Store     Store
	Proposer  Proposer
	Now       func() ci.ClusterTime
	LostAfter time.Duration // of steps; it applies to instances too if it is below maxLostAfter
	Log       *slog.Logger
}

// pass is a key of the loop. A pass plans all affected services from one view and commits the
// decisions together. Retries have their own key, so that their backoff delays no other service.
type pass string

const (
	changesPass pass = "changes"
	retriesPass pass = "retries"
)

// term is what the loop knows during one term of leadership. Its one worker owns the fields.
type term struct {
	*Leader
	queue   *reconcile.Queue[pass]
	watcher *state.Watcher
	tracker *tracker
	// refused has the services whose last decision was not committed.
	refused map[service.Key]bool
}

// Run reconciles services until ctx ends. It runs on the leader only.
func (l *Leader) Run(ctx context.Context, loops *reconcile.Monitor) error {
	w := l.Store.Watch()
	defer w.Close()
	t := &term{Leader: l, watcher: w, refused: map[service.Key]bool{}}
	t.queue = reconcile.New(reconcile.Config[pass]{
		Name: "hosting", Warning: "a hosting decision was not committed", Log: l.Log,
		Workers: 1, MinBackoff: 100 * time.Millisecond, MaxBackoff: time.Second,
		Changed: w.C(), Enqueue: func() { t.queue.Add(changesPass) },
		Reconcile: t.reconcile,
	})
	return t.queue.Run(ctx, loops)
}

func (t *term) reconcile(ctx context.Context, p pass) (reconcile.Result, error) {
	changes, known := t.watcher.Changed(), t.tracker
	if known == nil {
		changes, known = state.Changes{All: true}, newTracker()
	}
	t.tracker = nil // a panic loses the changes, so the next pass must plan every service
	if p == retriesPass {
		changes.Services = slices.AppendSeq(changes.Services, maps.Keys(t.refused))
		clear(t.refused)
	}
	in := Input{View: t.Store.View(), Now: t.Now(), LostAfter: min(cmp.Or(t.LostAfter, maxLostAfter), maxLostAfter), NewID: id.New}
	in.Wall = time.Now()
	err := t.commit(ctx, known.plan(in, changes))
	t.tracker = known

	wait, now := time.Hour, t.Now()
	for _, at := range known.wake {
		wait = min(wait, at.Sub(now))
	}
	if err != nil && p == changesPass {
		t.queue.Add(retriesPass)
		err = nil
	}
	return reconcile.After(max(wait, time.Millisecond)), err
}

// commit proposes decisions, notes the services of those that fail, and returns the first error.
func (t *term) commit(ctx context.Context, cmds []state.Command) (first error) {
	if len(cmds) == 0 {
		return nil
	}
	for i, err := range t.Proposer.ProposeAll(ctx, cmds) {
		if err != nil {
			key := cmds[i].Op.(*state.ReconcileService).Key
			t.refused[key] = true
			first = cmp.Or(first, fmt.Errorf("%s: %w", key, err))
		}
	}
	return first
}

// tracker finds the services that need a plan. A settled service costs nothing
// until it or one of its hosts changes.
type tracker struct {
	wake    map[service.Key]ci.ClusterTime
	blocked map[service.Key]bool
	agents  map[ci.AgentID]standing
}

// standing is what plans read of an agent, apart from its load.
type standing struct {
	state   ci.AgentState
	pool    string
	drained bool
	tooOld  bool
	// leaving and closing are the stages of a termination.
	leaving, closing bool
}

func standingOf(v *state.View, id ci.AgentID) standing {
	a := v.Agent(id)
	if a == nil {
		return standing{}
	}
	s := standing{state: a.State, pool: a.Pool, drained: a.Drain != nil, tooOld: a.TooOld()}
	if h := v.Host(id); h != nil {
		s.leaving = h.Leaving
		s.closing = h.Closing
	}
	return s
}

func newTracker() *tracker {
	return &tracker{wake: map[service.Key]ci.ClusterTime{}, blocked: map[service.Key]bool{}, agents: map[ci.AgentID]standing{}}
}

func (t *tracker) plan(in Input, c state.Changes) (cmds []state.Command) {
	for _, key := range t.affected(in, c) {
		d := Plan(in, key)
		delete(t.wake, key)
		delete(t.blocked, key)
		if d.Wake != 0 {
			t.wake[key] = d.Wake
		}
		if d.Blocked {
			t.blocked[key] = true
		}
		if d.Op != nil {
			cmds = append(cmds, state.Command{Actor: ci.System, Op: d.Op})
		}
	}
	return cmds
}

func (t *tracker) affected(in Input, c state.Changes) []service.Key {
	keys := slices.Clone(c.Services)
	add := func(services []*service.Service) {
		for _, s := range services {
			keys = append(keys, s.Key)
		}
	}
	for _, key := range c.Services {
		for _, db := range state.DataOf(in.View).DatabasesOf(key) { // they have the egress rules of their service
			keys = append(keys, db.Key)
		}
	}
	if c.All || slices.Contains(c.Tables, state.EnvironmentsTable) || slices.Contains(c.Tables, state.PoliciesTable) {
		clear(t.agents)
		add(in.View.Services())
	}
	agents := slices.Clone(c.Agents)
	if slices.Contains(c.Tables, state.HostsTable) {
		for _, h := range in.View.Hosts() {
			agents = append(agents, h.Agent)
		}
	}
	for _, agent := range agents {
		now := standingOf(in.View, agent)
		if was, known := t.agents[agent]; !known || was != now {
			for _, s := range in.View.ServicesOn(agent) {
				keys = append(keys, s.Key)
				if now.closing {
					keys = append(keys, s.Key.Owner()) // it writes to its databases
				}
			}
		}
		if t.agents[agent] = now; now.state == "" {
			delete(t.agents, agent)
		}
	}
	if c.All || len(c.Agents)+len(c.Services)+len(c.Tables)+len(c.Tenants) > 0 {
		keys = slices.AppendSeq(keys, maps.Keys(t.blocked))
	}
	for key, at := range t.wake {
		if at <= in.Now {
			keys = append(keys, key)
		}
	}
	slices.SortFunc(keys, service.Key.Compare)
	return slices.Compact(keys)
}
