package engine

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// This file is the only place that declares an attempt lost: because its agent is silent, or because it is long
// overdue. If the state has no result, status.json in the bucket decides. If that is missing or unreadable, the
// attempt is lost.

// prepareTimeout is how long an agent may take to prepare a step: its code, its image, and a cache that another step
// has locked.
const prepareTimeout = time.Hour

// statusTimeout limits the read of one status. If the bucket does not respond for that long, the remaining reads are
// skipped, because they would delay the steps' retries.
const statusTimeout = 10 * time.Second

// maxReads limits the concurrent reads of statuses.
const maxReads = 16

// suspect is an attempt that may be lost.
type suspect struct {
	run     *ci.Run
	step    string
	attempt *ci.Attempt
	reason  ci.Reason
	message string
}

// Overdue returns the attempts of a run that are well past their timeout or a request to stop, and when to check
// again (0: never). The agent enforces both, so this is the fallback if it does not.
func Overdue(r *ci.Run, now ci.ClusterTime, silence func(*ci.Step) time.Duration) (due []*ci.Attempt, next ci.ClusterTime) {
	for i, s := range r.Steps {
		def := &r.Workflow.Steps[i]
		for _, a := range s.Attempts {
			at := overdueAt(promotion.Fenced(r, def).Placed(a), a, silence)
			switch {
			case at == 0:
			case at <= now:
				due = append(due, a)
			case next == 0 || at < next:
				next = at
			}
		}
	}
	return due, next
}

// overdueAt returns the latest time by which an attempt must have ended, or 0 for none.
func overdueAt(def *ci.Step, a *ci.Attempt, silence func(*ci.Step) time.Duration) (at ci.ClusterTime) {
	// An attempt that has exited only uploads, which has no time limit. A step that must never run twice may still be
	// running, and would be retried.
	if a.State < ci.AttemptAccepted || !a.Live() || a.Outcome != 0 || def.OnDisconnect == ci.DisconnectStop {
		return 0
	}
	grace := def.StopGrace()
	if def.Timeout > 0 {
		began := a.RunningTime // as on the agent, the preparation does not count
		if began == 0 {
			began = a.AcceptedTime.Add(prepareTimeout)
		}
		at = began.Add(def.Timeout + grace + silence(def))
	}
	if a.Want != ci.WantRun && a.WantTime > 0 {
		if stop := a.WantTime.Add(grace + silence(def)); at == 0 || stop < at {
			at = stop
		}
	}
	return at
}

// detectLost is the loop that finds suspects and settles them.
func (e *Engine) detectLost(ctx context.Context) error {
	watch := e.d.Source.Watch()
	defer watch.Close()
	agents, runs := newDeadlines[ci.AgentID](), newDeadlines[ci.RunID]()
	agentTimer, runTimer := time.NewTimer(time.Hour), time.NewTimer(time.Hour)
	defer agentTimer.Stop()
	defer runTimer.Stop()
	limits := stepTimeLimits{}
	for {
		now := e.d.Now()
		agents.arm(agentTimer, now)
		runs.arm(runTimer, now)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-agentTimer.C:
			e.settleSilent(ctx, agents.take(e.d.Now()), agents)
		case <-runTimer.C:
			e.settleOverdue(ctx, runs.take(e.d.Now()), runs)
		case <-watch.C():
			c := watch.Changed()
			v := e.d.Source.View()
			if c.All {
				for _, a := range v.Agents() {
					c.Agents = append(c.Agents, a.ID)
				}
				for _, t := range v.Tenants() {
					c.Tenants = append(c.Tenants, t.ID)
				}
			}
			if limits.update(v, c.Tenants) || c.All {
				c.Runs = append(c.Runs, state.HeldRuns(v)...) // no other attempt can be overdue
			}
			e.watchAgents(v, c.Agents, agents)
			for _, id := range c.Runs {
				e.watchRun(v, id, runs)
			}
		}
	}
}

// watchAgents schedules the checks of silent agents.
func (e *Engine) watchAgents(v *state.View, ids []ci.AgentID, agents *deadlines[ci.AgentID]) {
	for _, id := range ids {
		a := v.Agent(id)
		if a == nil || !a.Away() {
			agents.set(id, 0)
			continue
		}
		agents.set(id, e.lostAt(v, a))
	}
}

// silence is how long the agent of a step may be silent.
func (e *Engine) silence(s *ci.Step) time.Duration {
	silence := s.SilenceOf(e.d.LostAfter, e.d.LostAfterStop)
	// The parser has not checked the lost_after of a step that promotion.Fenced stops.
	if s.OnDisconnect == ci.DisconnectStop && silence <= e.d.StoppedWithin {
		return e.d.LostAfterStop
	}
	return silence
}

// lostEarly reports whether an attempt need not wait for its silent agent, because the scaler has found that
// the machine is gone. A step that must never run twice does not rely on a driver's list.
func lostEarly(v *state.View, a *ci.Agent, def *ci.Step) bool {
	node := v.Node(string(a.ID))
	return a.State == ci.AgentGone && node != nil && node.Scaled && def.OnDisconnect != ci.DisconnectStop
}

// heard returns the time from which the agent's silence counts.
func (e *Engine) heard(a *ci.Agent) ci.ClusterTime {
	if e.d.Heard == nil {
		return a.Seen
	}
	return max(a.Seen, e.d.Heard(a.ID))
}

// forEachHeld calls f with every attempt that an agent holds.
func forEachHeld(v *state.View, id ci.AgentID, f func(r *ci.Run, def *ci.Step, a *ci.Attempt)) {
	for _, ref := range v.AttemptsOf(id) {
		r := v.Run(ref.Run)
		f(r, promotion.Fenced(r, r.Workflow.Step(ref.Step)), r.Step(ref.Step).Attempt(ref.Attempt))
	}
}

// lostAt returns when the first attempt of a silent agent becomes a suspect, or 0 for never.
func (e *Engine) lostAt(v *state.View, a *ci.Agent) (first ci.ClusterTime) {
	forEachHeld(v, a.ID, func(_ *ci.Run, def *ci.Step, _ *ci.Attempt) {
		at := max(e.heard(a).Add(e.silence(def)), 1)
		if lostEarly(v, a, def) {
			at = 1
		}
		if first == 0 || at < first {
			first = at
		}
	})
	return first
}

func (e *Engine) watchRun(v *state.View, id ci.RunID, runs *deadlines[ci.RunID]) {
	r := v.Run(id)
	if r == nil {
		runs.set(id, 0)
		return
	}
	now := e.d.Now()
	due, next := Overdue(r, now, e.silence)
	stops, nextStop := overLimit(r, v.Tenant(r.Tenant), now)
	if len(due)+len(stops) > 0 {
		next = now
	}
	runs.set(id, next)
	if nextStop > 0 {
		runs.earlier(id, nextStop)
	}
}

// settleSilent settles the attempts of agents that have been silent for too long.
func (e *Engine) settleSilent(ctx context.Context, ids []ci.AgentID, agents *deadlines[ci.AgentID]) {
	v, now := e.d.Source.View(), e.d.Now()
	var list []suspect
	for _, id := range ids {
		a := v.Agent(id)
		if a == nil || !a.Away() {
			continue
		}
		forEachHeld(v, id, func(r *ci.Run, def *ci.Step, at *ci.Attempt) {
			lost := suspect{run: r, step: def.ID, attempt: at, reason: ci.ReasonAgentLost}
			silence := e.silence(def)
			switch {
			case lostEarly(v, a, def):
				lost.message = fmt.Sprintf("the machine of agent %s is gone", a.Name)
			case e.heard(a).Add(silence) <= now:
				lost.message = fmt.Sprintf("agent %s sent no heartbeat for %s", a.Name, silence)
			default:
				return
			}
			list = append(list, lost)
		})
	}
	e.settle(ctx, list)
	v = e.d.Source.View()
	for _, id := range ids {
		if a := v.Agent(id); a != nil && a.Away() && len(v.AttemptsOf(id)) > 0 {
			agents.earlier(id, max(e.lostAt(v, a), e.d.Now().Add(retryDelay)))
		}
	}
}

// settleOverdue settles the attempts that a live agent has run for too long, and stops those that have reached their
// tenant's limit.
func (e *Engine) settleOverdue(ctx context.Context, ids []ci.RunID, runs *deadlines[ci.RunID]) {
	v, now := e.d.Source.View(), e.d.Now()
	var list []suspect
	var stops []intent
	for _, id := range ids {
		r := v.Run(id)
		if r == nil {
			continue
		}
		ofRun, _ := overLimit(r, v.Tenant(r.Tenant), now)
		stops = append(stops, ofRun...)
		due, _ := Overdue(r, now, e.silence)
		for _, s := range r.Steps {
			for _, a := range due {
				if s.Attempt(a.ID) == a {
					late := suspect{
						run: r, step: s.ID, attempt: a, reason: ci.ReasonTimeout,
						message: "the agent did not stop the step after its timeout",
					}
					if a.Want != ci.WantRun {
						late.reason, late.message = a.WantReason, "the agent did not stop it when asked"
					}
					list = append(list, late)
				}
			}
		}
	}
	if len(stops) > 0 {
		e.propose(ctx, stops)
	}
	e.settle(ctx, list)
	v = e.d.Source.View()
	for _, id := range ids {
		e.watchRun(v, id, runs)
		if at, ok := runs.at[id]; ok && at <= e.d.Now() {
			runs.set(id, e.d.Now().Add(retryDelay))
		}
	}
}

// settle reads the suspects' statuses from the bucket, and proposes the resulting ops.
func (e *Engine) settle(ctx context.Context, list []suspect) {
	if len(list) == 0 {
		return
	}
	todo := make([]intent, len(list))
	reading, cancel := context.WithCancel(ctx)
	defer cancel()
	silent := time.AfterFunc(statusTimeout, cancel)
	defer silent.Stop()
	var g errgroup.Group
	g.SetLimit(maxReads)
	for i, s := range list {
		g.Go(func() error {
			op, answered := e.verdict(reading, s)
			if answered {
				silent.Reset(statusTimeout)
			}
			todo[i] = intent{s.run.ID, op}
			return nil
		})
	}
	_ = g.Wait() // none fails
	e.propose(ctx, todo)
}

// verdict returns the report from the bucket, or an op that marks the attempt as lost. answered reports whether the
// bucket responded.
func (e *Engine) verdict(ctx context.Context, s suspect) (op state.Op, answered bool) {
	a := s.attempt
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	p := logpath.New(e.d.Root, s.run.Tenant, s.run.ID, s.step, a.Number, a.Fence)
	st, found, err := e.d.Status.Status(ctx, p)
	if err != nil {
		e.d.Log.Warn("cannot read an attempt's status from the bucket; marking the attempt as lost", "path", p.String(), "error", err)
	}
	if err == nil && found && st.Attempt == a.ID && st.Fence == a.Fence {
		if op := report(s, st); op != nil && fits(op) {
			return op, true
		}
		e.d.Log.Warn("an attempt's status in the bucket has no usable result; marking the attempt as lost", "path", p.String(), "state", st.State)
	}
	return &state.LoseAttempt{Run: s.run.ID, Step: s.step, Attempt: a.ID, Fence: a.Fence, Reason: s.reason, Message: s.message}, err == nil
}

// maxReport is slightly less than the log's limit for one command, in bytes. A refused command would also fail the
// ops of other runs in its batch.
const maxReport = 180 << 10

func fits(op state.Op) bool {
	data, err := state.Pack(state.Command{Actor: ci.System, Op: op})
	return err == nil && len(data) <= maxReport && state.Readable(data) == nil
}

// validTime returns a time from the bucket, or zero if its year is out of range, which would make the log unreadable.
func validTime(t time.Time) time.Time {
	if t = t.UTC(); t.Year() < 0 || t.Year() > 9999 {
		return time.Time{}
	}
	return t
}

// report converts a final status to the report that the agent could not send. It returns nil if the state is not
// terminal, or the agent abandoned the attempt.
func report(s suspect, st logpath.Status) *state.ReportAttempt {
	outcome := ci.AttemptState(0)
	for _, x := range ci.AttemptStates {
		if x.Terminal() && x.String() == st.State {
			outcome = x
		}
	}
	a := s.attempt
	// An agent that is removed or replaced cancels its attempts as superseded. That is no result of the step.
	if st.Reason == ci.ReasonSuperseded && a.WantReason != ci.ReasonSuperseded {
		return nil
	}
	o := &state.ReportAttempt{
		Run: s.run.ID, Step: s.step, Attempt: a.ID, Fence: a.Fence, Agent: a.Agent,
		Phase: state.PhaseFinal, Outcome: outcome, Reason: st.Reason, Message: st.Message,
		Outputs: st.Outputs, FinishedAt: validTime(st.FinishedAt), ImageDigest: st.ImageDigest,
		Usage: st.Usage.Usage(), Caches: caches.WithinLimits(st.Caches), Images: runimage.WithinLimits(st.Images),
		Log: ci.LogManifest{
			Lines: st.Log.Lines, Bytes: st.Log.Bytes, Chunks: st.Log.Chunks,
			SHA256: st.Log.SHA256, Truncated: st.Log.Truncated,
		},
	}
	switch outcome {
	case 0, ci.AttemptUnaccepted:
		return nil
	case ci.AttemptRejected:
		o.Phase = state.PhaseRejected
	default: // an ordinary outcome
	}
	if a.Outcome != 0 {
		o.Outputs = nil // the state has them from the exit
	}
	if st.ExitCode != nil {
		o.Exited, o.ExitCode = true, *st.ExitCode
	}
	if st.StartedAt != nil {
		o.StartedAt = validTime(*st.StartedAt)
	}
	for _, f := range st.Artifacts {
		o.Artifacts = append(o.Artifacts, ci.Artifact{Path: f.Path, Size: f.Size, SHA256: f.SHA256})
	}
	return o
}
