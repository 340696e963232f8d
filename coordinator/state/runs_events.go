package state

import (
	"reflect"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// recorder makes the events of an entry out of the rows that it replaces. It
// stands below every op, so that no change is without its event and each member
// makes the same ones. What is no change to anybody who looks on, like an
// agent's last heartbeat or a step's own progress, makes none.
type recorder struct {
	x     *tx
	got   []ci.Event
	actor ci.Actor
	by    string // actor as text; one string serves all its events
}

// begin forgets the events of the entry before.
func (r *recorder) begin(x *tx) {
	r.x, r.got = x, r.got[:0]
	x.rec = r
}

func (r *recorder) emit(e ci.Event) {
	if a := r.x.actor; a != r.actor {
		r.actor, r.by = a, ""
		if a != ci.System {
			r.by = brief(a.String())
		}
	}
	e.Actor, e.Name, e.Message = r.by, brief(e.Name), brief(e.Message)
	r.got = append(r.got, e)
}

// brief cuts a text to what an event holds: there are a hundred thousand of them.
func brief(s string) string {
	if len(s) <= ci.MaxEventMessage {
		return s
	}
	// Cloned: the rest must not stay in memory with it.
	return strings.Clone(ci.Cut(s, ci.MaxEventMessage))
}

// run tells of a run, its steps and their attempts: a run's beginning before
// theirs, its end after.
//
// One that leaves for the archive is no news, nor is one that comes back from there:
// only such a run is over when it appears.
func (r *recorder) run(old, now *ci.Run) {
	if now == nil || old == nil && now.State.Terminal() {
		return
	}
	moved := old == nil || old.State != now.State || old.Round != now.Round
	if moved && !now.State.Terminal() {
		r.emit(runEvent(now))
	}
	for i, s := range now.Steps {
		var was *ci.StepRun
		if old != nil && i < len(old.Steps) {
			was = old.Steps[i]
		}
		if was != s {
			r.step(now, was, s)
		}
	}
	if moved && now.State.Terminal() {
		r.emit(runEvent(now))
	}
}

func runEvent(run *ci.Run) ci.Event {
	return ci.Event{
		Kind: runKinds.of(string(run.State), run.State.Terminal()), Tenant: run.Tenant, Run: run.ID, Name: run.Workflow.Name,
		State: string(run.State), Reason: run.Reason, Message: run.Message, Round: run.Round,
	}
}

// step tells of a step; a new run's pending ones go without saying.
func (r *recorder) step(run *ci.Run, was, s *ci.StepRun) {
	for j, a := range s.Attempts {
		if was == nil || j >= len(was.Attempts) {
			r.attempt(run, s, a)
		} else if b := was.Attempts[j]; b != a && b.State != a.State {
			r.attempt(run, s, a)
		}
	}
	if was == nil && !s.State.Terminal() || was != nil && was.State == s.State && was.Generation == s.Generation {
		return
	}
	r.emit(ci.Event{
		Kind: stepKinds.of(string(s.State), s.State.Terminal()), Tenant: run.Tenant, Run: run.ID, Step: s.ID,
		State: string(s.State), Reason: s.Reason, Message: s.Message, Round: s.Generation,
	})
}

func (r *recorder) attempt(run *ci.Run, s *ci.StepRun, a *ci.Attempt) {
	e := ci.Event{
		Kind: attemptKinds.of(a.State.String(), a.State.Terminal()), Tenant: run.Tenant, Run: run.ID, Step: s.ID,
		Attempt: a.ID, Number: a.Number, Agent: a.Agent,
		State: a.State.String(), Reason: a.Reason, Message: a.Message, Round: a.Generation,
	}
	if ag, ok := r.x.t.agents.get(a.Agent); ok {
		e.Name = ag.Name
	}
	r.emit(e)
}

// eventState is an agent's status without its refusal, which is the event's message. Events are part
// of the state, so all versions must derive the same ones.
func eventState(a *ci.Agent) ci.AgentState {
	if a.State == ci.AgentReady && a.HealthCause() == "" {
		return ci.AgentReady
	}
	return a.Status()
}

func (r *recorder) agent(old, now *ci.Agent) {
	if now == nil {
		r.emit(ci.Event{Kind: ci.EventAgentRemoved, Tenant: old.Tenant, Agent: old.ID, Name: old.Name})
		return
	}
	e := ci.Event{Tenant: now.Tenant, Agent: now.ID, Name: now.Name, State: string(eventState(now)), Message: now.Refuses}
	if cause := now.HealthCause(); cause != "" {
		e.Message = cause
	}
	if now.Withdrawal != nil && !now.Failing {
		e.Message = now.Withdrawal.Cause()
	}
	if now.Drain != nil {
		e.Message = now.Drain.Note
	}
	switch {
	case old == nil:
		e.Kind = ci.EventAgentJoined
	case old.Incarnation != now.Incarnation:
		e.Kind = ci.EventAgentBack
	case eventState(old) != eventState(now):
		e.Kind = agentKinds.of(string(eventState(now)), false)
	default:
		was := *old
		was.SeenAt, was.Seen = now.SeenAt, now.Seen
		was.Stopping = now.Stopping // reported once the agent is silent
		if was.Withdrawal != nil && now.Withdrawal != nil {
			was.Withdrawal = now.Withdrawal // a failed check is not an event
		}
		if reflect.DeepEqual(was, *now) {
			return // only heard
		}
		e.Kind = ci.EventAgentChanged
	}
	r.emit(e)
}

func (r *recorder) tenant(old, now *ci.Tenant) {
	switch {
	case now == nil:
		r.emit(ci.Event{Kind: ci.EventTenantRemoved, Tenant: old.ID, Object: string(old.ID)})
	case old == nil:
		r.emit(ci.Event{Kind: ci.EventTenantCreated, Tenant: now.ID, Object: string(now.ID)})
	case !reflect.DeepEqual(old, now):
		r.emit(ci.Event{Kind: ci.EventTenantChanged, Tenant: now.ID, Object: string(now.ID)})
	}
}

// token never tells the hash: who can see events need not know it.
func (r *recorder) token(old, now *ci.Token) {
	kind, t := ci.EventTokenChanged, now
	switch {
	case now == nil:
		kind, t = ci.EventTokenRevoked, old
	case old == nil:
		kind = ci.EventTokenCreated
	case reflect.DeepEqual(old, now):
		return
	}
	r.emit(ci.Event{Kind: kind, Tenant: t.Tenant, Object: string(t.ID), Name: t.User, State: string(t.Role)})
}

// member tells of a node, coordinator or agent, that was let in or shut out.
func (r *recorder) member(old, now *ci.Node) {
	kind, n := ci.EventMemberChanged, now
	switch {
	case now == nil:
		kind, n = ci.EventMemberRemoved, old
	case now.Removed != nil && (old == nil || old.Removed == nil):
		kind = ci.EventMemberRemoved
	case old == nil:
		kind = ci.EventMemberJoined
	default:
		before := *old
		before.CertificateIssued = now.CertificateIssued // a renewal is not an event
		if reflect.DeepEqual(&before, now) {
			return
		}
	}
	e := ci.Event{Kind: kind, Object: n.ID, Name: n.Name, State: string(n.Role)}
	if n.Removed != nil {
		e.Message = n.Removed.Note
	}
	r.emit(e)
}

// kinds are the kinds of a noun by state, made once: 100,000 events share them.
type kinds struct {
	noun     string
	finished ci.EventKind
	byState  map[string]ci.EventKind
}

func newKinds[S ~string](noun string, states ...S) kinds {
	k := kinds{noun: noun, finished: ci.EventKind(noun + ".finished"), byState: make(map[string]ci.EventKind, len(states))}
	for _, s := range states {
		k.byState[string(s)] = ci.EventKind(noun + "." + string(s))
	}
	return k
}

func (k kinds) of(state string, terminal bool) ci.EventKind {
	if terminal {
		return k.finished
	}
	if kind, ok := k.byState[state]; ok {
		return kind
	}
	return ci.EventKind(k.noun + "." + state)
}

var (
	runKinds = newKinds("run", ci.RunQueued, ci.RunRunning, ci.RunBlocked, ci.RunCanceling)

	stepKinds = newKinds("step", ci.StepPending, ci.StepBlocked, ci.StepQueued, ci.StepAssigned,
		ci.StepPreparing, ci.StepRunning, ci.StepReporting, ci.StepCanceling)

	attemptKinds = newKinds("attempt", attemptNames()...)

	agentKinds = newKinds("agent", ci.AgentReady, ci.AgentDraining, ci.AgentSilent, ci.AgentGone, ci.AgentUnhealthy, ci.AgentStopped)
)

func attemptNames() []string {
	var names []string
	for _, s := range ci.AttemptStates {
		if !s.Terminal() {
			names = append(names, s.String())
		}
	}
	return names
}

// EventKinds returns every kind that the state can tell of, in order.
func EventKinds() []ci.EventKind {
	out := []ci.EventKind{
		ci.EventAgentJoined, ci.EventAgentBack, ci.EventAgentChanged, ci.EventAgentRemoved,
		ci.EventTenantCreated, ci.EventTenantChanged, ci.EventTenantRemoved,
		ci.EventTokenCreated, ci.EventTokenChanged, ci.EventTokenRevoked,
		ci.EventMemberJoined, ci.EventMemberChanged, ci.EventMemberRemoved,
	}
	for _, k := range []kinds{runKinds, stepKinds, attemptKinds, agentKinds} {
		for _, kind := range k.byState {
			out = append(out, kind)
		}
		if k.noun != agentKinds.noun {
			out = append(out, k.finished)
		}
	}
	for _, event := range ci.ServiceEvents() {
		out = append(out, ci.EventKind(event))
	}
	slices.Sort(out)
	return out
}
