package reuse

import (
	"fmt"
	"maps"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/runs/inherit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/stepenv"
)

// workspaceSecrets is the condition of a step that continuesSecrets.
const workspaceSecrets = stepenv.SecretPrefix + "of the workspace"

// continuesSecrets reports whether the steps before a step may have left a secret in its workspace.
func continuesSecrets(r *ci.Run, step *ci.Step) bool {
	written := r.Workflow.Step(step.ID)
	return step.Workspace != "" && slices.ContainsFunc(written.Needs, func(need string) bool { return inherit.HasSecrets(r, need) })
}

// AddWorkspaceConditions completes the plan of a rendered step's workspace. It has the conditions of cached results.
// make and its like have no keys of their own, so the written commands and variables count too.
func AddWorkspaceConditions(v *state.View, r *ci.Run, step *ci.Step, at *ci.Attempt, left *ci.Inheritance) error {
	if !step.LeavesWorkspace() || r.Debug != nil {
		return nil
	}
	plan, err := left.WorkspacePlan()
	if err != nil {
		return err
	}
	shared := caches.DecodeToolContext(ToolContext(v, r, step, at))
	plan.Platform = shared.Host.Platform
	plan.Pool = shared.Host.Pool
	plan.Conditions = map[string]string{}
	maps.Copy(plan.Conditions, shared.Conditions)
	written := r.Workflow.Step(step.ID)
	plan.Conditions["the command"] = id.Hash(fmt.Sprintf("%q %q %q", written.Commands(), written.Shell, step.Workdir))
	if len(plan.Artifacts) > 0 { // the earlier run has recorded only the files that matched its own patterns
		plan.Conditions["the list of artifacts"] = id.Hash(fmt.Sprintf("%q", plan.Artifacts))
	}
	for prefix, values := range map[string]map[string]string{"parameter ": r.Params, "stored variable ": r.Vars} {
		for name, value := range values {
			plan.Conditions[prefix+name] += id.Hash(value)
		}
	}
	for _, env := range []map[string]string{r.Workflow.Env, written.Env} {
		for name, template := range env {
			plan.Conditions["variable "+name] += id.Hash(template)
		}
	}
	if shared.Unshared != "" && step.Workspace == ci.WorkspaceIncremental {
		plan.Earlier = nil
		plan.Clean = shared.Unshared
		plan.Keep = false
	}
	left.Workspace = plan.Encode()
	return nil
}
