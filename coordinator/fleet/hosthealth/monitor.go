package hosthealth

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/hostfault"
)

const (
	sweepEvery = 5 * time.Second
	// workers bounds the hosts that are checked concurrently. A check of a hung host takes a minute.
	workers = 64
	// slowUpload is how long an attempt may upload its results before its host is checked.
	slowUpload = 30 * time.Second
	// symptomCheckEvery is the pause between the checks of a host with a symptom. An upload may simply be large.
	symptomCheckEvery = time.Minute
)

// Source is the replicated state as the monitor reads it.
type Source interface {
	View() *state.View
	Watch() *state.Watcher
}

// Check makes an agent repeat the preparation of a finished attempt, or test its host in general
// if there is none. The problem is empty for a pass. The error is ci.Unsupported if the agent cannot run the check.
type Check func(ctx context.Context, agent ci.AgentID, attempt state.AttemptRef, reason ci.Reason) (problem string, err error)

// Monitor withdraws and readmits hosts. It runs on the leader.
type Monitor struct {
	Store    Source
	Proposer state.Proposer
	Check    Check
	Now      func() ci.ClusterTime
	Log      *slog.Logger
}

// term is what the monitor knows during one term of leadership.
type term struct {
	*Monitor
	queue  *reconcile.Queue[ci.AgentID]
	cursor state.EventCursor // of readEvents

	mu      sync.Mutex
	ledger  ledger
	uploads map[ci.AttemptID]upload
	notes   map[ci.AgentID]*notes
}

// upload is an attempt whose process has exited, and whose results are not yet in the bucket.
type upload struct {
	agent ci.AgentID
	since ci.ClusterTime
}

// notes belong to the worker that reconciles a host.
type notes struct {
	incarnation uint64        // at its withdrawal or last check; 0 if unknown
	interval    time.Duration // of its last withdrawal
	readmitted  ci.ClusterTime
	checked     ci.ClusterTime // for a symptom
	comparisons int            // selects the next host to compare it with
	capped      bool           // the log says that it cannot be withdrawn
}

// Run monitors hosts until ctx ends.
func (m *Monitor) Run(ctx context.Context, loops *reconcile.Monitor) error {
	w := m.Store.Watch()
	defer w.Close()
	v := m.Store.View()
	t := &term{Monitor: m, cursor: v.EventsEnd(), ledger: ledger{}, uploads: uploadsIn(v, m.Now()), notes: map[ci.AgentID]*notes{}}
	t.queue = reconcile.New(reconcile.Config[ci.AgentID]{
		Name: "host_health", Warning: "cannot check the health of a host", Log: m.Log,
		Workers: workers, MinBackoff: sweepEvery,
		Changed: w.C(), Enqueue: func() { t.readEvents(w.Changed()) },
		SweepEvery: sweepEvery, Sweep: t.sweep,
		Reconcile: t.reconcile,
	})
	return t.queue.Run(ctx, loops)
}

// uploadsIn returns the uploads that are under way when a term begins.
func uploadsIn(v *state.View, now ci.ClusterTime) map[ci.AttemptID]upload {
	uploads := map[ci.AttemptID]upload{}
	for _, a := range v.Agents() {
		for _, ref := range v.AttemptsOf(a.ID) {
			if v.Run(ref.Run).Step(ref.Step).Attempt(ref.Attempt).State == ci.AttemptReporting {
				uploads[ref.Attempt] = upload{agent: a.ID, since: now}
			}
		}
	}
	return uploads
}

// readEvents adds the attempts that have progressed to the evidence.
func (t *term) readEvents(changes state.Changes) {
	v := t.Store.View()
	now := t.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if changes.All { // the state may have been restored
		t.uploads = uploadsIn(v, now)
		if v.EventsEnd().Before(t.cursor) {
			t.cursor = v.EventsEnd()
		}
	}
	v.Events(t.cursor, func(c state.EventCursor, _ time.Time, e *ci.Event) bool {
		t.cursor = c
		t.readEvent(v, e, now)
		return true
	})
}

func (t *term) readEvent(v *state.View, e *ci.Event, now ci.ClusterTime) {
	switch e.Kind {
	case "attempt.running":
	case "attempt.reporting":
		t.uploads[e.Attempt] = upload{agent: e.Agent, since: now}
	case "attempt.finished":
		delete(t.uploads, e.Attempt)
	default:
		return
	}
	r := v.Run(e.Run)
	if r == nil || e.Agent == "" {
		return
	}
	s := r.Step(e.Step)
	if s == nil {
		return
	}
	a := s.Attempt(e.Attempt)
	if a == nil || !hostfault.Started(a) {
		return
	}
	for _, id := range t.ledger.observe(r, s, a, now) {
		t.queue.Add(id)
	}
}

// sweep adds the hosts for which time or a change of their pool may matter, and forgets those that have left.
func (t *term) sweep() {
	v := t.Store.View()
	now := t.Now()
	for _, a := range v.Agents() {
		if a.Withdrawal != nil || lostNetwork(a) {
			t.queue.Add(a.ID)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, r := range t.ledger {
		switch {
		case v.Agent(id) == nil:
			delete(t.ledger, id)
			delete(t.notes, id)
		case len(r.blames) >= enoughBlame || len(r.rounds) >= enoughBlame:
			t.queue.Add(id)
		}
	}
	for id := range t.slowUploaders(now) {
		t.queue.Add(id)
	}
}

// slowUploaders returns the hosts with a slow upload. The caller holds t.mu.
func (t *term) slowUploaders(now ci.ClusterTime) map[ci.AgentID]bool {
	slow := map[ci.AgentID]bool{}
	for _, u := range t.uploads {
		if now.Sub(u.since) >= slowUpload {
			slow[u.agent] = true
		}
	}
	return slow
}

func (t *term) reconcile(ctx context.Context, id ci.AgentID) (reconcile.Result, error) {
	v := t.Store.View()
	a := v.Agent(id)
	if a == nil || a.Away() {
		return reconcile.Done, nil
	}
	t.mu.Lock()
	if t.notes[id] == nil {
		t.notes[id] = &notes{}
	}
	n := t.notes[id]
	t.mu.Unlock()
	if a.Withdrawal != nil {
		return t.probe(ctx, v, a, n)
	}
	return reconcile.Done, t.judge(ctx, v, a, n)
}

func (t *term) propose(ctx context.Context, op state.Op) error {
	_, err := t.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
	return err
}
