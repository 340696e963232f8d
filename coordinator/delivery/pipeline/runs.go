package pipeline

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// imageParam is the workflow parameter that receives the release's image, if the workflow declares it.
const imageParam = "release_image"

// startRun creates the run that deploys or verifies. The state accepts one for each state of a promotion.
func (s *Service) startRun(ctx context.Context, v *state.View, p *promotion.Promotion) error {
	name, err := s.submitRun(ctx, v, p)
	if err == nil {
		return nil
	}
	op := transition(p, p.State, "cannot start workflow %s yet: %s", name, err)
	retry := reconcile.Temporary(err)
	if !retry {
		op.Message, op.RunFailure = "", "cannot start workflow "+name+": "+err.Error()
	}
	// If the run exists after all, the promotion has another version and this is a conflict.
	// A temporary failure is stored once, because each change starts another attempt.
	if !retry || !strings.HasPrefix(p.Message, "cannot start") {
		if err := s.propose(ctx, ci.System, op); err != nil || !retry {
			return err
		}
	}
	return err
}

func (s *Service) submitRun(ctx context.Context, v *state.View, p *promotion.Promotion) (workflow string, _ error) {
	d := v.Deployment(p.Key, cmp.Or(p.RollbackDeployment, p.Deployment))
	r := v.Release(d.Release)
	workflow, params := d.Config.Workflow, map[string]string{}
	repo, source := workflowSource(v, r)
	if verify := p.Decision.Verify; p.State == promotion.Verifying {
		workflow, repo, source = verify.Workflow, verify.Repo, verify.Source
		maps.Copy(params, verify.Params)
	}
	req, err := s.cfg.Repos.WorkflowAt(ctx, repo, source, workflow)
	if err != nil {
		return workflow, err
	}
	image := cmp.Or(r.Digest, r.Image)
	if slices.ContainsFunc(req.Workflow.Params, func(p ci.Param) bool { return p.Name == imageParam }) {
		params[imageParam] = image
	}
	w := *req.Workflow
	w.Steps = slices.Clone(w.Steps)
	for i := range w.Steps {
		step := &w.Steps[i]
		if step.Deploy != nil {
			return workflow, ci.Errorf(ci.Invalid, "step %s is a deploy step, which a promotion's own workflow cannot have", step.ID)
		}
		if step.OnAgent() {
			step.Inputs = slices.Concat(r.Artifacts, step.Inputs)
		}
		if step.OnAgent() && p.State != promotion.Verifying {
			configure(step, &d.Config)
		}
	}
	req.Workflow, req.Params, req.Environment, req.Trust, req.Actor = &w, params, p.Key.Environment, r.Trust, ci.System
	if req.Trust == ci.TrustProtected && slices.ContainsFunc(v.ReleaseInputs(r), ci.ManualInput.Unchecked) {
		req.Trust = ci.TrustMember // the workflow runs an image or artifacts that a member may have chosen
	}
	req.Target = &ci.Target{Service: p.Key.Service, Environment: p.Key.Environment, Sandbox: p.Key.Sandbox, Deployment: d.Number, Granted: true}
	if r.Change != nil && r.Change.Verified && r.Source.SHA == source.SHA {
		req.Change = r.Change // with the title of a sandbox's pull request
	}
	req.Trigger.Upstream = r.Run
	req.Trigger.Promotion = &ci.PromotionRun{
		ID: p.ID, Phase: string(p.State), Service: r.Service, Release: r.Name(), Image: image, URL: v.URL(p.Key), Rollback: rollsBack(p),
	}
	_, err = s.cfg.Submit(ctx, req)
	return workflow, err
}

// configure gives a step of a deployment workflow the variables and secrets of the service file.
// The step's own take precedence.
func configure(step *ci.Step, c *service.Config) {
	own := func(name string) bool {
		_, set := step.Env[name]
		return set || slices.ContainsFunc(step.Secrets, func(s ci.SecretRef) bool { return s.Env == name })
	}
	env := map[string]string{}
	for name, value := range c.Env {
		if !own(name) {
			env[name] = value
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.Secrets)) {
		if !own(name) {
			step.Secrets = append(slices.Clip(step.Secrets), ci.SecretRef{Name: c.Secrets[name], Env: name})
		}
	}
	maps.Copy(env, step.Env)
	step.Env = env
}
