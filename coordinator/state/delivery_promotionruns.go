package state

import (
	"strconv"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() { addOp[FailDeployStep](3) }

// checkPromotionRun lets a promotion create one run in each active state. A repeat by
// another leader, or a run for a promotion that has moved on, is a conflict.
func (x *tx) checkPromotionRun(r *ci.Run) error {
	ref := r.Promotion()
	if ref == nil {
		return nil
	}
	p, err := x.promotion(ref.ID)
	if err != nil {
		return err
	}
	if run := p.RunOf(p.State); string(p.State) != ref.Phase || run == nil || *run != (promotion.Run{}) {
		return ci.Errorf(ci.Conflict, "promotion %s no longer needs a run", p.ID)
	}
	return nil
}

// refuseRerun keeps a promotion's run, which has an environment's secrets, from running
// again outside the gates. The API requests the promotion again instead.
func refuseRerun(r *ci.Run) error {
	if p := r.Promotion(); p != nil {
		return ci.Errorf(ci.Conflict, "run %s belongs to promotion %s and cannot run again; request a new one with `slipway promote %s --release %s`",
			r.ID, p.ID, r.Environment, p.Release)
	}
	return nil
}

// deliveryRunChanged records the start and the outcome of a promotion's run, and queues a
// passing protected run for release. old is nil for a run that is new or returns from the archive.
func (x *tx) deliveryRunChanged(old, r *ci.Run) {
	created, ended := old == nil && !r.State.Terminal(), old != nil && !old.State.Terminal() && r.State.Terminal()
	ref := r.Promotion()
	switch {
	case r.Trigger == nil || !created && !ended:
	case ref != nil:
		was, ok := x.t.promotions.get(ref.ID)
		if !ok {
			return
		}
		p := new(*was)
		run := p.RunOf(promotion.State(ref.Phase))
		if run.ID = r.ID; ended {
			run.Done, run.Failure = true, ci.Cut(promotion.RunFailure(r), service.MaxMessage)
		} else {
			p.Message = "waits for run " + string(r.ID) + " of workflow " + r.Workflow.Name
		}
		x.putPromotion(p)
	case r.State == ci.RunPassed && r.Trust == ci.TrustProtected:
		x.t.builds.put(r.ID, &promotion.Build{
			Repo: r.Trigger.Repo, File: r.Trigger.File, Run: r.ID, Tenant: r.Tenant, Commit: r.Source.SHA, At: x.stamp.Wall, Queued: x.stamp.Cluster,
		})
	}
}

// OpenDeployStep returns the run of a deploy step that waits for its promotion, or nil. A job with an
// environment counts until it has finished.
func (v *View) OpenDeployStep(ref promotion.StepRef) *ci.Run {
	r := v.Run(ref.Run)
	if r == nil {
		return nil
	}
	s, def := r.Step(ref.Step), r.Workflow.Step(ref.Step)
	if s != nil && s.Environment != "" && s.Generation == ref.Generation && !s.State.Terminal() {
		return r
	}
	if s == nil || def.Deploy == nil || s.Generation != ref.Generation || s.State != ci.StepRunning || r.Cancel != nil && (!def.Finally || r.Cancel.Hard) {
		return nil
	}
	return r
}

// showInStep copies a promotion's progress and result to the deploy step that waits for it.
func (x *tx) showInStep(p *promotion.Promotion) {
	if p.Via != promotion.ViaStep {
		return
	}
	message := "promotion " + p.ID + " of " + p.String() + ": " + string(p.State)
	if p.Message != "" {
		message += ": " + p.Message
	}
	if x.showInJob(p, message) {
		return
	}
	x.editDeployStep(p.Step, message, func(s *ci.StepRun) {
		switch s.Promotion = p.ID; {
		case p.State == promotion.Succeeded:
			s.State, s.Outputs = ci.StepPassed, map[string]string{
				"environment": p.Key.Environment, "service": p.Key.Service, "release": p.ReleaseName(),
				"deployment": strconv.Itoa(p.Deployment), "promotion": p.ID, "url": x.view().URL(p.Key),
			}
		case p.State.Final():
			s.State, s.Reason = ci.StepFailed, ci.ReasonDeployment
		}
	})
}

func (x *tx) editDeployStep(ref promotion.StepRef, message string, change func(*ci.StepRun)) {
	r, i, err := x.step(ref.Run, ref.Step)
	if err != nil || x.view().OpenDeployStep(ref) == nil {
		return
	}
	e := x.edit(r)
	s := e.step(i)
	s.Message = ci.Cut(message, 2*service.MaxMessage)
	change(s)
	if s.State == ci.StepFailed && r.Workflow.Steps[i].SoftFail.Any {
		s.State = ci.StepSoftFailed
	}
	if s.State.Terminal() {
		s.FinishedAt = x.stamp.Wall
	}
	e.save()
}

// FailDeployStep says why a deploy step has no promotion. Without a Reason the step keeps waiting.
type FailDeployStep struct {
	Step    promotion.StepRef
	Reason  ci.Reason `json:",omitempty"`
	Message string
}

// Name returns "step.deploy".
func (*FailDeployStep) Name() string { return "step.deploy" }

func (o *FailDeployStep) apply(x *tx) error {
	if p := x.view().Promotion(o.Step.ID()); p != nil {
		x.showInStep(p)
		return nil
	}
	x.editDeployStep(o.Step, o.Message, func(s *ci.StepRun) {
		if o.Reason != ci.ReasonNone {
			s.State, s.Reason = ci.StepFailed, o.Reason
		}
	})
	return nil
}
