package pipeline

import (
	"cmp"
	"context"
	"path"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/delivery/contributors"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// deployStep requests the promotion of an open deploy step. From then on the state shows
// the promotion's progress and result in the step.
func (s *Service) deployStep(ctx context.Context, ref promotion.StepRef) error {
	v := s.cfg.Store.View()
	r := v.OpenDeployStep(ref)
	if r == nil || r.Step(ref.Step).Opened == 0 {
		return nil
	}
	op := &state.FailDeployStep{Step: ref, Reason: ci.ReasonDeployment}
	if v.Promotion(ref.ID()) != nil { // the job ran again, or a restore has reopened the step
		return s.propose(ctx, ci.System, op)
	}
	var err error
	if r.Step(ref.Step).Environment != "" {
		err = s.requestJob(ctx, r, ref)
	} else if step, invalid := expr.RenderDeploy(r, r.Workflow.Step(ref.Step)); invalid != nil {
		op.Reason = ci.ReasonExpression
		err = invalid
	} else {
		err = s.requestStep(ctx, r, ref, step)
	}
	switch {
	case err == nil:
		return nil
	case !reconcile.Temporary(err):
		op.Message = err.Error()
		return s.propose(ctx, ci.System, op)
	}
	if op.Reason, op.Message = ci.ReasonNone, "cannot deploy yet: "+err.Error(); op.Message != r.Step(ref.Step).Message {
		return cmp.Or(s.propose(ctx, ci.System, op), err)
	}
	return err
}

func (s *Service) requestStep(ctx context.Context, r *ci.Run, ref promotion.StepRef, step ci.DeployStep) error {
	switch {
	case r.Trust == ci.TrustUntrusted:
		return ci.Errorf(ci.Forbidden, "a pull request from a fork cannot deploy")
	case r.Promotion() != nil:
		return ci.Errorf(ci.Forbidden, "the run of a promotion cannot request another promotion")
	case step.Image == "" && r.Workflow.Step(ref.Step).Deploy.Image != "":
		return ci.Errorf(ci.Invalid, "the image is empty: no earlier step has set %s", r.Workflow.Step(ref.Step).Deploy.Image)
	}
	name := cmp.Or(step.File, spec.ServicePath)
	f, err := s.readFile(ctx, r.Tenant, linkOf(r), r.Source, locate(r, name))
	switch {
	case err != nil:
		return err
	case f == nil:
		return ci.Errorf(ci.NotFound, "the run's source has no %s; commit it, or use `slipway run --local`", name)
	case step.Image == "" && (f.Release == nil || f.Release.Image == "") && f.For(step.Environment).Config.Workflow == "":
		return ci.Errorf(ci.Invalid, "there is no image to deploy: set image on the step, or release.image in %s", name)
	}
	release, err := s.release(r, f, ref.Step, step.Image)
	if err != nil {
		return err
	}
	release.Path = path.Clean(name)
	if err := s.create(ctx, r.CreatedBy, *release); err != nil {
		return err
	}
	if r.Trust == ci.TrustProtected {
		if err := s.recordRules(ctx, r, f, name); err != nil {
			return err
		}
	}
	return s.requestFor(ctx, r, ref, service.Key{Environment: step.Environment, Service: f.Service}, release.ID)
}

// requestFor requests the promotion of a stored release for a deploy step or a job.
func (s *Service) requestFor(ctx context.Context, r *ci.Run, ref promotion.StepRef, key service.Key, release string) error {
	v := s.cfg.Store.View()
	// The step is a user's request if the user started the run or retried the step.
	req := Request{Key: key, Via: promotion.ViaStep, Release: release, Actor: ci.System, step: ref}
	if by := r.Step(ref.Step).Override.By; by.Person() {
		req.Actor = by
	} else if r.Event() == ci.OnDispatch {
		req.Actor = r.CreatedBy
	}
	users := contributors.Owners(v, req.Actor)
	if req.Actor.Kind == ci.ActorUser {
		users = usersOf(v, req.Actor)
	}
	if len(users) > 0 {
		req.User = users[0]
	}
	_, err := s.Request(ctx, req)
	return err
}

// recordRules stores the rules of a protected run's deploy step, which has read f from the named file. Another
// file does not replace the usual one of the same service, nor any rules if a person may have selected it.
func (s *Service) recordRules(ctx context.Context, r *ci.Run, f *service.File, name string) error {
	v := s.cfg.Store.View()
	if name != spec.ServicePath {
		switch usual, err := s.ServiceFile(ctx, r); {
		case reconcile.Temporary(err):
			return err
		case usual != nil && usual.Service == f.Service:
			f = usual
		case len(r.ManualInputs()) > 0 && v.Pipeline(f.Service).Rules != nil:
			return nil
		}
	}
	return s.propose(ctx, ci.System, &state.RecordBuild{Tenant: r.Tenant, Rules: rulesOf(v, r, f)})
}
