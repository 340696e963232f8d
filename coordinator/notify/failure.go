package notify

import (
	"context"
	"fmt"
	"net/url"

	"github.com/slipway-ci/slipway/coordinator/internal/runs/failurelog"
	"github.com/slipway-ci/slipway/shared/ci"
)

// excerptPayload is the part of a failed step's log that a notification quotes.
type excerptPayload struct {
	Step    string `json:"step"`
	Attempt int    `json:"attempt"`
	Line    int64  `json:"line"`
	Text    string `json:"text"`
	URL     string `json:"url"`
}

// excerpt returns nil unless the notification reports a failure whose log is readable. An outage of the bucket must not withhold the news.
func (s *Sender) excerpt(ctx context.Context, r *ci.Run, n *ci.Notification) *excerptPayload {
	step := failedStep(r, n)
	if step == nil || s.cfg.ReadLog == nil {
		return nil
	}
	a := step.Last()
	e, _, err := failurelog.Read(ctx, s.cfg.ReadLog, r, step.ID, a)
	if err != nil || len(e.Lines) == 0 {
		return nil
	}
	link := fmt.Sprintf("%s/steps/%s?attempt=%d#L%d", s.cfg.RunURL(r.ID), url.PathEscape(step.ID), a.Number, e.Line)
	return &excerptPayload{Step: step.ID, Attempt: a.Number, Line: e.Line, Text: e.Text(), URL: link}
}

// failedStep returns the step whose failure a notification reports, or nil. A step that was retried after the event has another result.
func failedStep(r *ci.Run, n *ci.Notification) *ci.StepRun {
	for _, s := range failurelog.Steps(r) {
		reported := n.Step == s.ID || n.Event == ci.NotifyRunFinished
		if reported && !s.FinishedAt.After(n.At) {
			return s
		}
	}
	return nil
}
