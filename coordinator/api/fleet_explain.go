package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// wait returns why a step has not started, or nil if it has started or finished. A waiting step always gets a reason.
func (a *API) wait(r *ci.Run, s *ci.StepRun, pending func(step string) []string,
	why func(ci.RunID, string) (ci.WaitReason, bool),
) *ci.WaitReason {
	switch s.State {
	case ci.StepBlocked:
		return approvalWait(r, s)
	case ci.StepPending:
		if r.Held {
			return groupWait(a.cfg.Store.View(), r)
		}
		if ids := pending(s.ID); len(ids) > 0 {
			return &ci.WaitReason{
				Code: ci.WaitFor, Message: "waits for " + names(ids), Detail: strings.Join(ids[:min(len(ids), maxDetail)], " "), Since: r.CreatedAt,
			}
		}
		if s.AwaitsLookup() {
			return &ci.WaitReason{Code: ci.WaitReuse, Message: "waits for the lookup of an earlier result"}
		}
		if w := lockWait(a.cfg.Store.View(), r, s); w != nil {
			return w
		}
		if w := parallelWait(r, s); w != nil {
			return w
		}
	case ci.StepQueued:
		w, ok := why(r.ID, s.ID)
		if ok && w.Code != ci.WaitBackoff {
			return &w
		}
		if w := a.backoff(s); w != nil { // includes the remaining time
			return w
		}
		if ok {
			return &w
		}
	default:
		return nil
	}
	since := r.CreatedAt
	if at := s.Last(); at != nil {
		since = at.QueuedAt
	}
	if _, ok := a.cfg.Leader(); !ok {
		return &ci.WaitReason{Code: ci.WaitNoQuorum, Message: "the cluster has no leader, so no step is scheduled", Since: since}
	}
	return &ci.WaitReason{Code: ci.WaitFairShare, Message: "is about to be scheduled", Since: since}
}

// maxDetail is how many steps a detail names: a run may have thousands, each
// waiting for all before it.
const maxDetail = 100

// backoff returns the wait reason of a step whose automatic retry is not due yet, or nil.
func (a *API) backoff(s *ci.StepRun) *ci.WaitReason {
	at := s.Last()
	if at == nil {
		return nil
	}
	left := at.NotBefore.Sub(a.cfg.Now())
	if left <= 0 {
		return nil
	}
	return &ci.WaitReason{
		Code: ci.WaitBackoff, Since: at.QueuedAt,
		Message: fmt.Sprintf("tried again in %s", left.Round(time.Second)),
		Detail:  fmt.Sprintf("attempt %d", at.Number),
	}
}

// ExplainStep says why a step waits or how it ended, in sentences.
func (a *API) ExplainStep(ctx context.Context, req *pb.ExplainStepRequest) (*pb.ExplainStepResponse, error) {
	v := a.cfg.Store.View()
	r, err := a.find(ctx, v, req.GetRun())
	if err != nil {
		return nil, err
	}
	s, err := findStep(r, req.GetStep())
	if err != nil {
		return nil, err
	}
	c := a.runContext(ctx, v)
	explanation := slices.Concat(a.explain(r, s, c), absentAgent(v, s.Last()), absentHolders(v, r, s), a.bucketWarnings(ctx), a.stsWarnings(ctx))
	return &pb.ExplainStepResponse{Step: wire.Step(r, s, c), Explanation: explanation}, nil
}

// absentAgent explains an attempt that only seems to make progress.
func absentAgent(v *state.View, at *ci.Attempt) []string {
	if at == nil || at.State.Terminal() {
		return nil
	}
	agent := v.Agent(at.Agent)
	if agent == nil || !agent.Away() {
		return nil
	}
	return []string{fmt.Sprintf("its agent %s is %s; the attempt is lost unless the agent returns within lost_after", agent.Name, agent.Status())}
}

// bucketWarnings reports an outage of the bucket. Only operators see the cause.
func (a *API) bucketWarnings(ctx context.Context) []string {
	err := a.cfg.BucketProblem()
	if err == nil {
		return nil
	}
	what := "the S3 bucket is unavailable"
	if a.cfg.Caller(ctx).Tenant == "" {
		what = err.Error()
	}
	return []string{what + "; steps wait to download inputs and to upload logs and artifacts"}
}

func (a *API) explain(r *ci.Run, s *ci.StepRun, c wire.RunContext) []string {
	out := []string{sentence("step "+s.ID+" is "+words(string(s.State)), s.Reason, s.Message)}
	if w := c.Wait(r, s); w != nil {
		line := "it has not started: " + w.Message
		if s.State != ci.StepPending && w.Detail != "" {
			line += " (" + w.Detail + ")"
		}
		if !w.Since.IsZero() {
			line += ", since " + w.Since.UTC().Format(time.RFC3339)
		}
		out = append(out, line)
	}
	if s.SkipNote != "" {
		out = append(out, fmt.Sprintf("%s skipped it: %s", s.SkippedBy.Name, s.SkipNote))
	}
	if r.Workflow != nil {
		for _, need := range r.Workflow.Step(s.ID).Needs {
			if n := r.Step(need); n != nil && holdsBack(r.Workflow.Step(s.ID), n) {
				out = append(out, sentence("it needs step "+need+", which is "+words(string(n.State)), n.Reason, ""))
			}
		}
	}
	if s.Last() != nil && len(s.Last().MissingSecrets) > 0 {
		out = append(out, "these optional secrets were not available to it: "+strings.Join(s.Last().MissingSecrets, ", "))
	}
	if s.Generation > 1 {
		out = append(out, fmt.Sprintf("it was reopened by a retry: this is generation %d", s.Generation))
	}
	if r.Filtered[s.ID].Unproven {
		out = append(out, "if_changed did not skip it: no changed file matches, but it has not passed with these files and this definition")
	}
	if s.ChildGap.NoWork != "" {
		out = append(out, "it does not count as work on this commit: "+s.ChildGap.NoWork)
	}
	out = append(out, reuseSentences(s)...)
	for _, at := range s.Attempts {
		out = append(out, attemptSentence(at, c))
	}
	if text := s.Reason.Explain(); text != "" {
		out = append(out, string(s.Reason)+": "+text)
	}
	return out
}

// reuseSentences says why a step with skip_if_passed has or has not executed.
func reuseSentences(s *ci.StepRun) (out []string) {
	from := s.ReusedFrom()
	switch {
	case s.Reuse == nil:
	case from != nil:
		out = append(out, fmt.Sprintf("it did not execute: attempt %d of this step passed in run %s with the same inputs, and took %s",
			from.Number, from.Run, from.Duration.Round(time.Second/10)))
	case s.Reuse.Miss != "":
		out = append(out, "it reused no result: "+s.Reuse.Miss)
	}
	if s.Reuse != nil && s.Reuse.NotSaved != "" {
		out = append(out, "later runs cannot reuse its result: "+s.Reuse.NotSaved)
	}
	return out
}

// hostOfAttempt prefers the recorded name. Of a removed agent, the state has only the name that it joined with.
func hostOfAttempt(at *ci.Attempt, c wire.RunContext) string {
	return cmp.Or(at.AgentName, c.AgentName(at.Agent))
}

func attemptSentence(at *ci.Attempt, c wire.RunContext) string {
	who := fmt.Sprintf("attempt %d", at.Number)
	if at.Agent != "" {
		who += " on " + hostOfAttempt(at, c)
	}
	text := sentence(who+": "+words(at.State.String()), at.Reason, at.Message)
	if at.Exited && !strings.Contains(text, "exit code") { // the agent's message may have it already
		text += fmt.Sprintf(", exit code %d", at.ExitCode)
	}
	// Before and after the step runs, the note is what its agent waits for, such as secrets or the bucket.
	waits := at.State < ci.AttemptRunning || at.State == ci.AttemptReporting
	if waits && at.Note != "" {
		text += ", " + at.Note
	}
	return text
}

func words(state string) string { return strings.ReplaceAll(state, "_", " ") }

func sentence(what string, why ci.Reason, message string) string {
	if why != ci.ReasonNone {
		what += " (" + string(why) + ")"
	}
	if message != "" {
		what += ": " + message
	}
	return what
}

func holdsBack(def *ci.Step, need *ci.StepRun) bool {
	if slices.Contains(def.AllowFailure, need.ID) {
		return !need.State.Terminal()
	}
	return !need.State.Satisfies()
}
