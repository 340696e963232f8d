// Package critical finds the chain of steps that determined how long a run took. It is pure.
package critical

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Phase says how a part of the time was spent.
type Phase string

// The phases. Preparing lasts from the assignment to the start of the command.
const (
	Waiting   Phase = "waiting"
	Preparing Phase = "preparing"
	Running   Phase = "running"
)

// The causes of segments. The API returns them.
const (
	causeAgent      = "agent"
	causeBackoff    = "backoff"
	causeApproval   = "approval"
	causeGroup      = "concurrency_group"
	causeRetry      = "manual_retry"
	causeScheduling = "scheduling"
	causeChild      = "child_run"
	causeDeployment = "deployment"
)

// handover is the longest gap between two steps that needs no explanation.
const handover = time.Second

// Segment is a part of a path. From and To count from the run's submission.
type Segment struct {
	Step     string
	Attempt  int
	Phase    Phase
	Cause    string
	From, To time.Duration
}

// Related finds what the steps of a run have started. Its functions return nil for what no longer exists.
type Related struct {
	Child     func(ci.RunID) *ci.Run
	Promotion func(id string) *Promotion
}

// Promotion describes how long the promotion of a deploy step waited at its gates.
type Promotion struct {
	StartedAt  time.Time // zero if it has not started
	ApprovedAt time.Time // of the last approval
	Unapproved bool      // it lacks an approval, or did when it ended
}

// Path returns segments that cover the time from a run's submission to its end, or to now, without gaps or overlaps.
func Path(r *ci.Run, now time.Time, related Related) []Segment {
	end := r.FinishedAt
	if end.IsZero() {
		end = now
	}
	g := newGraph(r, max(end.Sub(r.CreatedAt), 0))
	var p path
	chain := g.chain()
	for i, s := range chain {
		p.extend(Segment{Step: s.step.ID, Phase: Waiting, Cause: g.gapCause(s, i == 0, s.from-p.end), To: s.from})
		if s.step.Child != "" {
			p.addChild(r, s, now, related)
		}
		if g.defs[s.step.ID].Deploy != nil {
			p.addGates(g, s, related.Promotion(s.step.Promotion))
		}
		for _, part := range s.parts {
			p.extend(part)
		}
	}
	rest := Segment{Phase: Waiting, Cause: causeScheduling, To: g.end}
	neverAdmitted := len(chain) == 0 && r.Group != ""
	if r.Held || neverAdmitted {
		rest.Cause = causeGroup
	}
	p.extend(rest)
	return p.segments
}

// path grows only at its end, so its segments add up whatever the clocks have recorded.
type path struct {
	segments []Segment
	end      time.Duration
}

// extend attributes the time up to s.To to s.
func (p *path) extend(s Segment) {
	if s.To <= p.end {
		return
	}
	s.From = p.end
	p.end = s.To
	p.segments = append(p.segments, s)
}

// addChild divides the time of a trigger step as its child run spent it.
func (p *path) addChild(parent *ci.Run, s *span, now time.Time, related Related) {
	r := related.Child(s.step.Child)
	if r == nil {
		return
	}
	offset := r.CreatedAt.Sub(parent.CreatedAt)
	p.extend(Segment{Step: s.step.ID, Phase: Waiting, Cause: causeScheduling, To: min(offset, s.to)})
	for _, part := range Path(r, now, related) {
		if part.Phase == Running {
			part.Cause = causeChild
		}
		p.extend(Segment{Step: s.step.ID, Phase: part.Phase, Cause: part.Cause, To: min(offset+part.To, s.to)})
	}
}

// addGates counts the time of a deploy step before its promotion started as waiting.
func (p *path) addGates(g *graph, s *span, promotion *Promotion) {
	if promotion == nil {
		return
	}
	started := min(g.offset(promotion.StartedAt), s.to)
	approved := min(promotion.ApprovedAt.Sub(g.run.CreatedAt), started)
	if promotion.Unapproved {
		approved = started
	}
	p.extend(Segment{Step: s.step.ID, Phase: Waiting, Cause: causeApproval, To: approved})
	p.extend(Segment{Step: s.step.ID, Phase: Waiting, Cause: causeScheduling, To: started})
}

// graph holds the spans of a run's steps.
type graph struct {
	run   *ci.Run
	end   time.Duration
	defs  map[string]*ci.Step
	spans map[string][]*span
}

func newGraph(r *ci.Run, end time.Duration) *graph {
	g := &graph{run: r, end: end, defs: map[string]*ci.Step{}, spans: map[string][]*span{}}
	for i, s := range r.Steps {
		g.defs[s.ID] = &ci.Step{}
		if r.Workflow != nil && i < len(r.Workflow.Steps) {
			g.defs[s.ID] = &r.Workflow.Steps[i]
		}
		g.spans[s.ID] = g.spansOf(s)
	}
	return g
}

// chain returns the span that ended last, preceded by those that it waited for.
func (g *graph) chain() (chain []*span) {
	var last *span
	for _, s := range g.run.Steps {
		last = g.latest(last, s.ID, g.end)
	}
	for last != nil {
		last.taken = true
		chain = append(chain, last)
		last = g.predecessor(last)
	}
	slices.Reverse(chain)
	return chain
}

// latest returns the span that ends last by a time, of best and the spans of a step. The longer one wins a tie.
func (g *graph) latest(best *span, step string, by time.Duration) *span {
	for _, s := range g.spans[step] {
		if s.taken || s.to > by {
			continue
		}
		if best == nil || s.to > best.to || (s.to == best.to && s.from < best.from) {
			best = s
		}
	}
	return best
}

// predecessor returns the earlier attempt or the needed step that ended last before a span, or nil.
func (g *graph) predecessor(s *span) *span {
	best := g.latest(nil, s.step.ID, s.from)
	def := g.defs[s.step.ID]
	needs := slices.Clone(def.Needs)
	if def.Finally {
		for _, other := range g.run.Steps {
			if !g.defs[other.ID].Finally {
				needs = append(needs, other.ID)
			}
		}
	}
	seen := map[string]bool{}
	for i := 0; i < len(needs); i++ {
		id := needs[i]
		if seen[id] || g.defs[id] == nil {
			continue
		}
		seen[id] = true
		best = g.latest(best, id, s.from)
		if len(g.spans[id]) == 0 { // a skipped step passes on what it needs
			needs = append(needs, g.defs[id].Needs...)
		}
	}
	return best
}

// gapCause explains the time between a span and its predecessor.
func (g *graph) gapCause(s *span, first bool, gap time.Duration) string {
	switch {
	case gap <= handover:
		return causeScheduling
	case s.generation > 1:
		return causeRetry
	case s.step.Environment != "":
		return causeApproval
	case first && g.run.Group != "":
		return causeGroup
	}
	return causeScheduling
}
