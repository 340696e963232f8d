package api

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/evidence"
	"github.com/slipway-ci/slipway/coordinator/runs/critical"
	"github.com/slipway-ci/slipway/coordinator/runs/failurelog"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	maxExcerpts     = 3 // of one run
	excerptsTimeout = 4 * time.Second
	maxPathChildren = 20 // child runs that one critical path reads
	// maxExplainedRows bounds the wait reasons of a list: a follower asks the leader for each.
	maxExplainedRows = 20
)

// addExcerpts sets the excerpts of the steps that failed first. An unreadable log does not fail the call.
func (a *API) addExcerpts(ctx context.Context, r *ci.Run, m *pb.Run) {
	ctx, cancel := context.WithTimeout(ctx, excerptsTimeout)
	defer cancel()
	readable := func(id ci.RunID) *ci.Run {
		child, _ := a.find(ctx, a.cfg.Store.View(), string(id)) // nil unless the caller may read it
		return child
	}
	var reading sync.WaitGroup // so that the search of one long log does not use up the time of the next
	for _, f := range failurelog.Failures(r, readable, maxExcerpts) {
		reading.Go(func() { m.Steps[slices.Index(r.Steps, f.Step)].Excerpt = a.excerptOf(ctx, f) })
	}
	reading.Wait()
}

func (a *API) excerptOf(ctx context.Context, f failurelog.Failure) *pb.LogExcerpt {
	e, err := a.readExcerpt(ctx, f.Run, f.Logged.ID, f.Logged.Last())
	if err != nil {
		e = &pb.LogExcerpt{Attempt: int32(f.Logged.Last().Number), Unavailable: valid(err.Error())}
	}
	if f.Logged != f.Step {
		e.Run = string(f.Run.ID)
		e.Step = f.Logged.ID
		e.Debuggable = wire.Step(f.Run, f.Logged, wire.RunContext{}).GetDebuggable()
	}
	return e
}

// alteredPass says how a user has changed the work of a run that has passed, or returns "".
func alteredPass(r *ci.Run) string {
	if r.State != ci.RunPassed || r.Workflow == nil || len(r.Steps) != len(r.Workflow.Steps) {
		return ""
	}
	return evidence.Of(r).Altered
}

// searchExcerpt answers a SearchLog request for an excerpt.
func (s logService) searchExcerpt(ctx context.Context, req *pb.SearchLogRequest) (*pb.SearchLogResponse, error) {
	if req.GetQuery() != "" || req.GetCursor() != "" {
		return nil, ci.FieldErrorf(ci.Invalid, "excerpt", "a request for the excerpt takes no query and no cursor")
	}
	r, err := s.a.find(ctx, s.a.cfg.Store.View(), req.GetRun())
	if err != nil {
		return nil, err
	}
	_, attempt, err := s.locate(r, req.GetStep(), int(req.GetAttempt()))
	if err != nil {
		return nil, err
	}
	e, err := s.a.readExcerpt(ctx, r, req.GetStep(), attempt)
	if err != nil {
		return nil, err
	}
	return &pb.SearchLogResponse{Excerpt: e, Done: true}, nil
}

func (a *API) readExcerpt(ctx context.Context, r *ci.Run, step string, at *ci.Attempt) (*pb.LogExcerpt, error) {
	e, unsearched, err := failurelog.Read(ctx, logService{a}.records, r, step, at)
	if err != nil {
		return nil, err
	}
	m := &pb.LogExcerpt{Attempt: int32(at.Number), Line: float64(e.Line), Matched: e.Matched, UnsearchedLines: float64(unsearched)}
	for _, l := range e.Lines {
		m.Lines = append(m.Lines, &pb.ExcerptLine{Line: float64(l.Number), Text: l.Text})
	}
	return m, nil
}

// records is a failurelog.Source.
func (s logService) records(ctx context.Context, r *ci.Run, step string, at *ci.Attempt, from int64, limit int) ([]logpath.Record, int64, error) {
	q, _, err := s.locate(r, step, at.Number)
	if err != nil {
		return nil, 0, err
	}
	q.From = max(from, 0)
	q.Tail = int(max(-from, 0))
	q.Limit = limit
	page, err := s.page(ctx, q)
	return page.Records, page.Next, err
}

func (a *API) criticalPath(ctx context.Context, v *state.View, r *ci.Run) *pb.CriticalPath {
	children := 0
	child := func(id ci.RunID) *ci.Run {
		children++
		if children > maxPathChildren {
			return nil
		}
		found, _ := a.find(ctx, v, string(id)) // without it, the step's time is not divided
		return found
	}
	related := critical.Related{Child: child, Promotion: func(id string) *critical.Promotion { return promotionWait(v, id) }}
	m := &pb.CriticalPath{}
	sums := map[critical.Phase]time.Duration{}
	for _, s := range critical.Path(r, time.Now(), related) {
		sums[s.Phase] += s.To - s.From
		m.TotalSeconds = s.To.Seconds()
		m.Segments = append(m.Segments, &pb.PathSegment{
			Step: s.Step, Attempt: int32(s.Attempt), Phase: string(s.Phase), Cause: s.Cause,
			OffsetSeconds: s.From.Seconds(), Seconds: (s.To - s.From).Seconds(),
		})
	}
	m.WaitingSeconds = sums[critical.Waiting].Seconds()
	m.PreparingSeconds = sums[critical.Preparing].Seconds()
	m.RunningSeconds = sums[critical.Running].Seconds()
	return m
}

func promotionWait(v *state.View, id string) *critical.Promotion {
	p := v.Promotion(id)
	if p == nil {
		return nil
	}
	wait := &critical.Promotion{StartedAt: p.StartedAt}
	for _, approval := range p.Approvals {
		if approval.At.After(wait.ApprovedAt) {
			wait.ApprovedAt = approval.At
		}
	}
	for _, condition := range p.Decision.Verdict.Unmet() {
		wait.Unapproved = wait.Unapproved || condition.AsksUsers()
	}
	return wait
}

// explainRows says why the runs of a list that make no progress are waiting.
func (a *API) explainRows(ctx context.Context, v *state.View, rows []*pb.Run) {
	why, explained := a.waitReasons(ctx), 0
	for _, row := range rows {
		s := stalledStep(v.Run(ci.RunID(row.GetId())))
		if s == nil || explained == maxExplainedRows {
			continue
		}
		explained++
		row.WaitReason = wire.WaitReason(a.wait(v.Run(ci.RunID(row.GetId())), s, nil, why))
	}
}

// stalledStep returns the first step that waits for an agent or for the run's group, unless an agent works on the run.
func stalledStep(r *ci.Run) (first *ci.StepRun) {
	if r == nil || r.State.Terminal() {
		return nil
	}
	for _, s := range r.Steps {
		at := s.Last()
		if at != nil && at.Live() && at.Fence != 0 {
			return nil
		}
		held := r.Held && s.State == ci.StepPending
		if first == nil && (held || s.State == ci.StepQueued) {
			first = s
		}
	}
	return first
}
