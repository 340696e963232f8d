package reuse

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

var errRetried = errors.New("a step before it has been retried")

// gather collects the inputs of a step, except its environment. With an attempt, they are those that the
// attempt had, and it fails unless that is certain. Without one, they are those that an attempt would get now.
func (t *term) gather(ctx context.Context, v *state.View, r *ci.Run, def *ci.Step, at *ci.Attempt) (*inputs, error) {
	err := checkAncestors(r, def, at)
	if err != nil {
		return nil, err
	}
	step, err := expr.RenderStep(r, def)
	if err != nil {
		return nil, err
	}
	if step.NeedsHost() { // the parser cannot tell if the executor is an expression
		return nil, errors.New("the step has host access")
	}
	step.Services = expr.WithStartedServices(r, &step).Services
	step = *step.WithoutSecrets(t.missingSecrets(v, r, def, at))
	in := &inputs{step: &step, variables: variables(r, &step, at)}
	in.secrets, err = t.secretVersions(v, r, &step, at)
	if err != nil {
		return nil, err
	}
	in.artifacts, err = t.inputManifests(ctx, r, &step)
	if err != nil || step.Checkout.Disabled {
		return in, err
	}
	all, err := t.trees.of(ctx, r)
	if err != nil {
		return nil, fmt.Errorf("cannot list the files: %w", err)
	}
	in.files = selectFiles(all, &step)
	return in, nil
}

func (t *term) missingSecrets(v *state.View, r *ci.Run, def *ci.Step, at *ci.Attempt) []string {
	if at != nil {
		return at.MissingSecrets
	}
	return state.MissingSecrets(v, r, def, t.Now())
}

// checkAncestors fails if the steps before a step have not ended, or may have changed since its attempt was queued.
func checkAncestors(r *ci.Run, def *ci.Step, at *ci.Attempt) error {
	before := Ancestors(r.Workflow, def)
	for _, s := range r.Steps {
		if !before[s.ID] {
			continue
		}
		if s.State.Terminal() && !s.State.Satisfies() {
			return fmt.Errorf("step %s before it did not pass", s.ID)
		}
		changedLater := at != nil && s.Generation > 1 && s.FinishedAt.After(at.QueuedAt)
		if !s.State.Satisfies() || changedLater {
			return errRetried
		}
	}
	return nil
}

// secretVersions identifies the version of each secret. It fails if the run may not have one, so that a hit never replaces that refusal.
func (t *term) secretVersions(v *state.View, r *ci.Run, step *ci.Step, at *ci.Attempt) (map[string]string, error) {
	trust, when := r.Trust, t.Now()
	if at != nil {
		trust, when = at.Trust, at.AssignedAt
	}
	problems := v.UnavailableSecrets(r, step, trust, when)
	if len(problems) > 0 {
		return nil, errors.New(problems[0])
	}
	versions := map[string]string{}
	for _, ref := range step.AllSecrets() {
		secret := v.SecretAt(v.StepSecret(r, ref.Name, when), when)
		// The version that the attempt got may have been deleted since.
		if at != nil && v.Clock().Later(secret.SetAt, at.QueuedAt) {
			return nil, fmt.Errorf("secret %s changed during the step", ref.Name)
		}
		versions[ref.Name] = versionOf(secret)
	}
	return versions, nil
}

func versionOf(secret *ci.Secret) string {
	return fmt.Sprint(secret.ID.Kind, " ", secret.Version, " ", secret.SetAt.UnixNano())
}

// inputManifests returns the manifests from which an agent restores a step's inputs, by step.
func (t *term) inputManifests(ctx context.Context, r *ci.Run, step *ci.Step) (map[string]*logpath.Manifest, error) {
	manifests := map[string]*logpath.Manifest{}
	for _, input := range step.Inputs {
		s := r.Step(input.Step)
		if s.State == ci.StepSkipped || len(s.Attempts) == 0 {
			continue
		}
		at := s.Attempts[len(s.Attempts)-1]
		if len(at.Artifacts) == 0 {
			continue
		}
		m, err := t.manifest(ctx, logpath.Of(t.Root, r, s.ID, at), at.Artifacts)
		if err != nil {
			return nil, fmt.Errorf("cannot read the artifacts of step %s: %w", s.ID, err)
		}
		err = m.CheckComplete(s.ID)
		if err != nil {
			return nil, err
		}
		manifests[s.ID] = m
	}
	return manifests, nil
}

// bucketTimeout bounds a group of requests to the bucket. During an outage, steps execute after this delay.
const bucketTimeout = 10 * time.Second

func (t *term) manifest(ctx context.Context, at logpath.Path, reported []ci.Artifact) (*logpath.Manifest, error) {
	ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
	defer cancel()
	object, err := t.Bucket.Get(ctx, at.Manifest(), 0, -1)
	if err != nil {
		return nil, err
	}
	defer func() { _ = object.Close() }()
	return logpath.ReadManifest(object, logpath.ArtifactDigest(reported))
}
