package pipeline

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// A GitHub Actions job that names an environment is a deployment workflow. Its release is the run's
// commit, and belongs to a service that stands for the repository's jobs.

var notInServiceName = regexp.MustCompile(`[^a-z0-9]+`)

// jobService names the service of a run's jobs. Names are unique in the cluster, so it ends with a digest of the link.
func jobService(v *state.View, r *ci.Run) string {
	link := state.LinkOf(v, r)
	repository := "unlinked"
	if link != nil {
		repository = strings.ToLower(path.Base(r.Actions.Repository))
	}
	digest := sha256.Sum256(fmt.Appendf(nil, "%s %s", r.Tenant, link.Key()))
	return notInServiceName.ReplaceAllString(fmt.Sprintf("actions-%.20s-%.4x", repository, digest), "-")
}

// jobFile describes a workflow as a service file. It is the same for all its jobs, so that they
// share a release, and one environment's gates see its result in another.
func jobFile(v *state.View, r *ci.Run) *service.File {
	f := &service.File{Service: jobService(v, r), Environments: map[string]service.Settings{}}
	f.Default.Config.Workflow = r.Workflow.Actions.Files[0].Path
	for _, environment := range v.Environments() {
		settings := f.Default
		settings.Config.Secrets = map[string]string{}
		for _, secret := range v.Secrets(r.Tenant, ci.EnvironmentSecret(environment.Name)) {
			if actions.ReadsSecretIn(r.Workflow.Actions, environment.Name, secret.ID.Name) {
				settings.Config.Secrets[secret.ID.Name] = secret.ID.Name
				f.Environments[environment.Name] = settings
			}
		}
	}
	return f
}

// maxWaitingJobs keeps the jobs of a large matrix from filling the queue of promotions.
const maxWaitingJobs = 10

// requestJob requests the promotion of a job that waits for its environment.
func (s *Service) requestJob(ctx context.Context, r *ci.Run, ref promotion.StepRef) error {
	v := s.cfg.Store.View()
	environment := r.Step(ref.Step).Environment
	if v.Environment(environment) == nil {
		return missingEnvironment(environment)
	}
	if r.Trust == ci.TrustUntrusted {
		return ci.Errorf(ci.Forbidden, "a pull request from a fork cannot use the environment %s", environment)
	}
	waiting := 0
	for _, other := range r.Steps {
		p := v.Promotion(other.Promotion)
		if p == nil || p.State.Final() {
			continue
		}
		waiting++
		if other.State.Terminal() || waiting >= maxWaitingJobs { // the gates may ask for the result of a finished job
			return ci.Errorf(ci.Unavailable, "promotion %s of job %s has not ended", p.ID, other.ID)
		}
	}
	release, err := s.release(r, jobFile(v, r), "", "")
	if err != nil {
		return err
	}
	release.OfJobs = true
	if r.Trigger == nil { // the user has supplied the workflow, so an approver must not take it for that commit's
		release.Source = ci.Source{}
		release.Change = nil
		release.NotBuilt = true
	}
	if err := s.create(ctx, r.CreatedBy, *release); err != nil {
		return err
	}
	return s.requestFor(ctx, r, ref, service.Key{Environment: environment, Service: release.File.Service}, release.ID)
}

// missingEnvironment is the error of a job whose environment does not exist. On GitHub, that environment may need a review.
func missingEnvironment(name string) error {
	err := service.CheckName("environment", name)
	if err != nil {
		return ci.Errorf(ci.Invalid, "the job cannot use its environment: %w; change its `environment`", err)
	}
	return ci.Errorf(ci.NotFound, "there is no environment %s, so the job's gates are unknown; an administrator can run `slipway env create %[1]s`, "+
		"and then you can retry the job; or name one of `slipway env ls` in its `environment`", name)
}

// checkJob returns why a promotion cannot deploy a release of jobs, or nil.
func checkJob(v *state.View, p *promotion.Promotion, release *service.Release) error {
	if !release.OfJobs {
		return nil
	}
	r := v.Run(release.Run)
	if r == nil || p.Step.Run != r.ID {
		return ci.Errorf(ci.Invalid, "only the jobs of run %s can deploy %s; use `slipway step retry`", release.Run, release.Name())
	}
	return state.CheckJobRelease(r, release)
}

// followJob ends a deployment with the result of its job.
func (d decider) followJob(p *promotion.Promotion, deployment *service.Deployment) action {
	if !d.abandoned(p) {
		return action{}
	}
	end := &state.EndDeployment{
		Key: p.Key, Number: deployment.Number, Phase: service.PhaseFailed,
		Reason: fmt.Sprintf("job %s of run %s did not pass", p.Step.Step, p.Step.Run),
	}
	passed := func(a *ci.Attempt) bool {
		return a.Generation == p.Step.Generation && a.Decided() == ci.AttemptSucceeded
	}
	if slices.ContainsFunc(d.attemptsOf(p), passed) {
		end.Phase = service.PhaseSucceeded
		end.Reason = ""
	}
	return action{op: end}
}

// attemptsOf returns the attempts of a promotion's job, if it has one.
func (d decider) attemptsOf(p *promotion.Promotion) []*ci.Attempt {
	r := d.v.Run(p.Step.Run)
	if r == nil || r.Step(p.Step.Step) == nil {
		return nil
	}
	return r.Step(p.Step.Step).Attempts
}
