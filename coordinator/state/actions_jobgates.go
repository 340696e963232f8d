package state

import (
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// A GitHub Actions job with an environment is opened like a deploy step, and waits for its promotion.
// When that starts, the step becomes pending again, and the engine queues it. The job is then the
// promotion's deployment workflow.

func init() { addOp[AdmitJob](5) }

// maxJobWarnings bounds the warnings of a run whose matrix names many environments.
const maxJobWarnings = 50

// AdmitJob lets a waiting job run without a promotion, because no environment has the name that it gave.
// Only stored logs have it.
type AdmitJob struct{ Step promotion.StepRef }

// Name returns "step.admit".
func (*AdmitJob) Name() string { return "step.admit" }

func (o *AdmitJob) apply(x *tx) error {
	r := x.view().OpenDeployStep(o.Step)
	if r == nil {
		return nil
	}
	s := r.Step(o.Step.Step)
	if s.Environment == "" || s.Promotion != "" || x.view().Environment(s.Environment) != nil {
		return ci.Errorf(ci.Conflict, "step %s of run %s must pass the gates of its environment", s.ID, r.ID)
	}
	if s.Opened == 0 {
		return nil
	}
	e := x.edit(r)
	admitStep(e.step(stepIndex(r, s.ID)))
	warning := ci.Warning{
		File: r.Workflow.Actions.Files[0].Path, Code: "environment",
		Message: fmt.Sprintf("Slipway has no environment %q, so its jobs wait for no reviewer and get no secret of an environment", s.Environment),
	}
	if len(r.Warnings) < maxJobWarnings && !slices.Contains(r.Warnings, warning) {
		e.run.Warnings = append(slices.Clip(r.Warnings), warning)
	}
	e.save()
	return nil
}

func admitStep(s *ci.StepRun) {
	s.State = ci.StepPending
	s.Opened = 0
	s.Message = ""
}

// showInJob is showInStep for a job. It returns false for a deploy step.
func (x *tx) showInJob(p *promotion.Promotion, message string) bool {
	r := x.view().OpenDeployStep(p.Step)
	if r == nil || r.Step(p.Step.Step).Environment == "" {
		return false
	}
	s := r.Step(p.Step.Step)
	switch {
	case p.State.Final() && s.Last() != nil:
		e := x.edit(r)
		e.stop(stepIndex(r, s.ID), ci.ReasonCanceledUser, ci.Cut(message, service.MaxMessage))
		e.save()
	case p.State.Final() || s.Opened != 0:
		x.editDeployStep(p.Step, message, func(s *ci.StepRun) {
			s.Promotion = p.ID
			if p.State.Final() {
				s.State = ci.StepFailed
				s.Reason = ci.ReasonDeployment
			} else if p.State.Active() {
				admitStep(s)
			}
		})
	}
	return true
}

// CheckJobRelease returns an error if a job's run is no longer the one that its release describes to the gates.
func CheckJobRelease(r *ci.Run, release *service.Release) error {
	if inputs := r.ManualInputs(); len(inputs) > len(release.Manual) {
		return ci.Errorf(ci.Forbidden, "%s after the job asked for its environment; retry the job", inputs[len(inputs)-1])
	}
	return nil
}

// JobSecrets returns the environment secrets that an attempt's job has passed the gates for, or none if the job has no
// environment. It returns an error if the attempt may not start.
func JobSecrets(v *View, r *ci.Run, step string, at *ci.Attempt) ([]service.PinnedSecret, error) {
	if r.JobEnvironment(step) == "" {
		return nil, nil
	}
	p := v.Promotion(promotion.StepRef{Run: r.ID, Step: step, Generation: at.Generation}.ID())
	var d *service.Deployment
	if p != nil {
		d = v.Deployment(p.Key, p.Deployment)
	}
	switch {
	case d != nil && at.State >= ci.AttemptRunning: // a restarted agent needs them to mask output
		return d.Secrets, nil
	case d == nil || !p.State.Active():
		return nil, ci.Errorf(ci.Forbidden, "the promotion of job %s has ended; retry the job", step)
	}
	return d.Secrets, CheckJobRelease(r, v.Release(d.Release))
}
