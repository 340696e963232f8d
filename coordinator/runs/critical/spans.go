package critical

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// span is the time of one attempt, or of a step that needs no agent, by the leader's clock.
type span struct {
	step       *ci.StepRun
	generation int
	from, to   time.Duration
	parts      []Segment // without From
	taken      bool      // it is on the path
}

// offset converts a time of the leader. The zero time, which has not come, is the end.
func (g *graph) offset(t time.Time) time.Duration {
	if t.IsZero() {
		return g.end
	}
	return min(max(t.Sub(g.run.CreatedAt), 0), g.end)
}

func (g *graph) spansOf(s *ci.StepRun) (spans []*span) {
	for i := range s.Attempts {
		spans = append(spans, g.attemptSpan(s, i))
	}
	if s.Last() != nil || s.StartedAt.IsZero() {
		return spans
	}
	part := Segment{Step: s.ID, Phase: Running, To: g.offset(s.FinishedAt)}
	def := g.defs[s.ID]
	switch {
	case def.Trigger != nil:
		part.Cause = causeChild
	case def.Deploy != nil:
		part.Cause = causeDeployment
	case def.Block != nil || s.Environment != "":
		part.Phase = Waiting
		part.Cause = causeApproval
	default:
		return spans
	}
	return append(spans, &span{step: s, generation: s.Generation, from: g.offset(s.StartedAt), to: part.To, parts: []Segment{part}})
}

func (g *graph) attemptSpan(s *ci.StepRun, i int) *span {
	a := s.Attempts[i]
	from := g.offset(a.QueuedAt)
	// The leader reacts to the end of an attempt by finishing the step, or by queuing a retry.
	// A manual retry erases that time, and leaves only an upper bound.
	to, exact := g.offset(s.FinishedAt), a.Generation == s.Generation && s.State != ci.StepSkipped
	if i+1 < len(s.Attempts) {
		next := s.Attempts[i+1]
		to = g.offset(next.QueuedAt)
		exact = next.Generation == a.Generation
	}
	to = max(to, from)
	assigned, started := g.milestones(a, from, to, exact)
	switch {
	case exact:
	case a.Exited && !a.StartedAt.IsZero():
		to = min(to, started+commandTime(a))
	default:
		to = min(to, max(from, g.offset(a.FinishedAt)))
	}
	part := func(phase Phase, cause string, until time.Duration) Segment {
		return Segment{Step: s.ID, Attempt: a.Number, Phase: phase, Cause: cause, To: min(until, to)}
	}
	return &span{step: s, generation: a.Generation, from: from, to: to, parts: []Segment{
		part(Waiting, causeBackoff, min(from+a.NotBefore.Sub(a.QueuedSince), assigned)),
		part(Waiting, causeAgent, assigned),
		part(Preparing, "", started),
		part(Running, "", to),
	}}
}

// commandTime returns how long a command ran, or 0 unless one agent's clock has measured both ends.
func commandTime(a *ci.Attempt) time.Duration {
	if !a.Exited || a.StartedAt.IsZero() {
		return 0
	}
	return max(a.FinishedAt.Sub(a.StartedAt), 0)
}

// milestones returns when an attempt was assigned and when its command started. What has not happened is at to.
// The agent's clock may be wrong, so its time counts only between the bounds that the leader has observed.
func (g *graph) milestones(a *ci.Attempt, from, to time.Duration, exact bool) (assigned, started time.Duration) {
	if a.Fence == 0 || a.Reused != nil || a.State == ci.AttemptUnaccepted {
		return to, to
	}
	assigned = min(from+max(a.AssignedAt.Sub(a.QueuedSince), 0), to)
	if a.StartedAt.IsZero() && a.RunningTime == 0 {
		return assigned, to
	}
	latest := max(to-commandTime(a), assigned)
	claimed := a.StartedAt.Sub(g.run.CreatedAt)
	plausible := assigned <= claimed && claimed <= latest
	if a.RunningTime != 0 {
		started = min(max(from+a.RunningTime.Sub(a.QueuedSince), assigned), latest)
		if exact && a.Exited && plausible && claimed > started {
			// Cluster time stands still without a leader. The step waited through that outage.
			return assigned + claimed - started, claimed
		}
		return assigned, started
	}
	switch {
	case exact:
		return assigned, latest
	case plausible:
		return assigned, claimed
	}
	return assigned, assigned
}
