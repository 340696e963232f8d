package dispatch

import (
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

// jobTask returns what an agent needs for an attempt of a GitHub Actions job.
func jobTask(v *state.View, r *ci.Run, step string, at *ci.Attempt) (*ci.ActionsTask, error) {
	if r.Debug != nil {
		return r.Workflow.Step(step).Actions.Task, nil
	}
	task, err := actions.Task(r, step, at)
	if err != nil {
		return nil, err
	}
	pinned, err := state.JobSecrets(v, r, step, at)
	if err != nil && at.State < ci.AttemptAccepted {
		return nil, err
	}
	for _, secret := range pinned {
		actions.PassSecret(task, secret.ID.Name)
	}
	return task, nil
}
