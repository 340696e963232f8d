package traces

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"strconv"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/otlp"
	"github.com/slipway-ci/slipway/shared/service"
)

// span describes a finished span and those below it. It holds no parameter, variable, output or
// command, any of which may contain a secret. The agent has masked the messages.
type span struct {
	key        string // unique within the trace; "" for the root
	name       string
	start, end time.Time
	failed     bool
	message    string
	attributes []attribute.KeyValue
	links      []traceName
	children   []span
}

// traceName determines the IDs of a trace, so that every leader exports the same ones and one trace can link to another.
type traceName string

func runTrace(id ci.RunID, round int) traceName {
	return traceName(fmt.Sprintf("run/%s/%d", id, round))
}

// spanContext returns the IDs of the span with a key.
func (n traceName) spanContext(key string) trace.SpanContext {
	traceID, spanID := sha256.Sum256([]byte(n)), sha256.Sum256([]byte(string(n)+"/"+key))
	return trace.NewSpanContext(trace.SpanContextConfig{
		TraceID: trace.TraceID(traceID[:16]), SpanID: trace.SpanID(spanID[:8]), TraceFlags: trace.FlagsSampled,
	})
}

// set adds an attribute unless its value is empty.
func (s *span) set(key, value string) {
	if value != "" {
		s.attributes = append(s.attributes, attribute.String(key, otlp.Text(value)))
	}
}

// linkRun links to the latest round of a run. One that has left the state is linked by its first.
func (s *span) linkRun(v *state.View, id ci.RunID) {
	if id == "" {
		return
	}
	round := 1
	if r := v.Run(id); r != nil {
		round = r.Round
	}
	s.links = append(s.links, runTrace(id, round))
}

// result returns the name that OpenTelemetry's conventions for CI/CD have for a final state of a run or step.
func result(state string) string {
	switch state {
	case string(ci.RunPassed):
		return "success"
	case string(ci.RunCanceled):
		return "cancellation"
	case string(ci.RunTimedOut), string(ci.RunExpired):
		return "timeout"
	case string(ci.StepSkipped), string(ci.StepNotRun):
		return "skip"
	}
	return "failure"
}

// ofRun returns the trace of the round that a run.finished event has ended. If a retry has begun
// since, the steps that it has opened again are left out.
func ofRun(v *state.View, r *ci.Run, e *ci.Event, at time.Time, web string) span {
	root := span{name: r.WorkflowLabel(), start: r.CreatedAt, end: at, message: e.Message}
	root.failed = e.State != string(ci.RunPassed) && e.State != string(ci.RunCanceled)
	root.set("cicd.pipeline.name", r.Workflow.Name)
	root.set("cicd.pipeline.result", result(e.State))
	root.set("cicd.pipeline.run.id", string(r.ID))
	root.set("cicd.pipeline.run.url.full", web+"/runs/"+string(r.ID))
	root.set("vcs.repository.url.full", ci.RedactRepo(r.Source.Repo))
	root.set("vcs.ref.head.name", cmp.Or(r.Source.Branch, r.Source.Tag))
	root.set("vcs.ref.head.revision", r.Source.SHA)
	root.set("deployment.environment.name", r.Environment)
	root.set("slipway.trigger", string(r.Event()))
	root.set("slipway.state", e.State)
	root.attributes = append(root.attributes, attribute.Int("slipway.round", e.Round))
	if r.Trigger != nil {
		root.linkRun(v, r.Trigger.Upstream)
	}
	for _, s := range r.Steps {
		later := r.Round != e.Round && s.FinishedAt.After(at)
		if s.State.Terminal() && !later {
			root.children = append(root.children, ofStep(v, s, at))
		}
	}
	return root
}

// ofStep covers a step from when it was first queued.
func ofStep(v *state.View, s *ci.StepRun, runEnd time.Time) span {
	end := cmp.Or(s.FinishedAt, runEnd)
	step := span{key: "step/" + s.ID, name: s.ID, start: cmp.Or(s.StartedAt, end), end: end, failed: s.State.Failing(), message: s.Message}
	step.set("cicd.pipeline.task.name", s.ID)
	step.set("cicd.pipeline.task.run.result", result(string(s.State)))
	step.set("slipway.state", string(s.State))
	step.set("slipway.reason", string(s.Reason))
	step.linkRun(v, s.Child)
	if s.Promotion != "" {
		step.links = append(step.links, promotionTrace(s.Promotion))
	}
	for _, a := range s.Attempts {
		if !a.QueuedAt.IsZero() && a.QueuedAt.Before(step.start) {
			step.start = a.QueuedAt
		}
		if !a.StartedAt.IsZero() {
			step.children = append(step.children, ofAttempt(v, a, end))
		}
	}
	return step
}

func ofAttempt(v *state.View, a *ci.Attempt, stepEnd time.Time) span {
	outcome := cmp.Or(a.Outcome, a.State) // the upload may outlast the run
	attempt := span{
		key: "attempt/" + string(a.ID), name: "attempt " + strconv.Itoa(a.Number), start: a.StartedAt, end: cmp.Or(a.FinishedAt, stepEnd),
		failed: outcome != ci.AttemptSucceeded && outcome != ci.AttemptCanceled, message: a.Message,
	}
	attempt.set("cicd.worker.id", string(a.Agent))
	if agent := v.Agent(a.Agent); agent != nil {
		attempt.set("cicd.worker.name", agent.Name)
	}
	attempt.set("slipway.state", outcome.String())
	attempt.set("slipway.reason", string(a.Reason))
	if a.Exited {
		attempt.attributes = append(attempt.attributes, attribute.Int("process.exit.code", a.ExitCode))
	}
	return attempt
}

func promotionTrace(id string) traceName { return traceName("promotion/" + id) }

// ofPromotion returns the trace of a promotion that has ended.
func ofPromotion(v *state.View, p *promotion.Promotion, web string) span {
	root := span{
		name: "promote " + p.Key.Service + " to " + p.Key.Environment, start: p.CreatedAt, end: p.FinishedAt,
		failed: p.State.Failing(), message: p.Message,
	}
	root.set("deployment.environment.name", p.Key.Environment)
	root.set("vcs.ref.head.revision", p.Commit)
	root.set("slipway.service", p.Key.Service)
	root.set("slipway.sandbox", p.Key.Sandbox)
	root.set("slipway.release", p.ReleaseName())
	root.set("slipway.promotion.id", p.ID)
	root.set("slipway.promotion.url", web+"/promotions/"+p.ID)
	root.set("slipway.promotion.via", string(p.Via))
	root.set("slipway.state", string(p.State))
	root.linkRun(v, p.BuildRun)
	root.children = []span{{key: "gates", name: "gates", start: p.CreatedAt, end: cmp.Or(p.StartedAt, p.FinishedAt)}}

	deployed, rolledBack := v.Deployment(p.Key, p.Deployment), v.Deployment(p.Key, p.RollbackDeployment)
	if deployed == nil || deployed.ID != p.ID { // a removed service's numbers are used again
		return root
	}
	root.children = append(root.children, ofDeployment(v, "deployment", deployed, p.DeployRun.ID))
	if p.VerifyRun != (promotion.Run{}) {
		verify := span{
			key: "verification", name: "verification", start: deployed.FinishedAt, end: p.FinishedAt,
			failed: p.VerifyRun.Failure != "", message: p.VerifyRun.Failure,
		}
		if rolledBack != nil {
			verify.end = rolledBack.StartedAt
		}
		verify.linkRun(v, p.VerifyRun.ID)
		root.children = append(root.children, verify)
	}
	if rolledBack != nil {
		root.children = append(root.children, ofDeployment(v, "rollback", rolledBack, p.RollbackRun.ID))
	}
	return root
}

func ofDeployment(v *state.View, name string, d *service.Deployment, run ci.RunID) span {
	s := span{key: name, name: name, start: d.StartedAt, end: d.FinishedAt, failed: d.Phase == service.PhaseFailed, message: d.Reason}
	s.set("deployment.id", strconv.Itoa(d.Number))
	s.set("slipway.release", v.Release(d.Release).Name())
	s.set("slipway.state", string(d.Phase))
	s.linkRun(v, run)
	return s
}
