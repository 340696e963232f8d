package notify

import (
	"context"
	"fmt"
	"net/url"

	"github.com/slipway-ci/slipway/coordinator/runs/failurelog"
	"github.com/slipway-ci/slipway/shared/ci"
)

// excerptPayload is the part of a failed step's log that a notification quotes.
type excerptPayload struct {
	Run     ci.RunID `json:"run"` // of Step: a child run if a trigger step has failed
	Step    string   `json:"step"`
	Attempt int      `json:"attempt"`
	Line    int64    `json:"line"`
	Text    string   `json:"text"`
	URL     string   `json:"url"`
}

// excerpt returns nil unless the notification reports a failure whose log is readable. An outage of the bucket must not withhold the news.
func (s *Sender) excerpt(ctx context.Context, r *ci.Run, n *ci.Notification) *excerptPayload {
	f := s.failure(ctx, r, n)
	if f == nil || s.cfg.ReadLog == nil {
		return nil
	}
	step := f.Logged
	a := step.Last()
	e, _, err := failurelog.Read(ctx, s.cfg.ReadLog, f.Run, step.ID, a)
	if err != nil || len(e.Lines) == 0 {
		return nil
	}
	link := fmt.Sprintf("%s/steps/%s?attempt=%d#L%d", s.cfg.RunURL(f.Run.ID), url.PathEscape(step.ID), a.Number, e.Line)
	return &excerptPayload{Run: f.Run.ID, Step: step.ID, Attempt: a.Number, Line: e.Line, Text: e.Text(), URL: link}
}

// failure returns the failure that a notification reports, or nil. A step that was retried after the event has another result.
func (s *Sender) failure(ctx context.Context, r *ci.Run, n *ci.Notification) *failurelog.Failure {
	children := failurelog.SharedChildren(ctx, s.cfg.Store.View(), s.cfg.Archived, r)
	for _, f := range failurelog.Failures(r, children, len(r.Steps)) {
		reported := n.Step == f.Step.ID || n.Event == ci.NotifyRunFinished
		if reported && !f.Logged.FinishedAt.After(n.At) {
			return &f
		}
	}
	return nil
}
