// Package forgeprogram says how a step starts the runner program of GitHub or Gitea. The programs are unchanged, and
// come with the step's image.
package forgeprogram

import (
	"encoding/json"
	"maps"
	"path"

	"github.com/slipway-ci/slipway/shared/ci"
)

// buildxTarget is where the container of a Gitea job has Machine.BuildxDir.
const buildxTarget = "/run/slipway-buildx"

// Machine describes the step's container.
type Machine struct {
	// Home has GitHub's runner program. ConfigDir receives Launch.Files, and no job's container can mount it.
	Home, ConfigDir string
	// WorkDir is for the jobs' files, and BuildxDir has the configuration of Buildx. Containers can mount both.
	WorkDir, BuildxDir string
	// JobEnv has the variables that the host gives to all steps, including its proxy.
	JobEnv map[string]string
}

// Launch is what starts a runner program.
type Launch struct {
	Command []string
	// Env and SecretEnv are added to the step's variables.
	Env, SecretEnv map[string]string
	Files          map[string][]byte
}

// For returns the launch of a runner, given the credential of its registration.
func For(step *ci.ForgeRunnerStep, credential []byte, m Machine) (Launch, error) {
	switch step.Kind {
	case ci.ForgeGitHub:
		return github(credential, m), nil
	case ci.ForgeGitea:
		return gitea(step, credential, m), nil
	}
	return Launch{}, ci.Errorf(ci.Unsupported, "this agent knows no runner program for a forge of kind %q; upgrade it", step.Kind)
}

// github runs jobs in the step's own container, whose variables they inherit. The program removes the variable with the credential.
func github(credential []byte, m Machine) Launch {
	return Launch{
		Command: []string{path.Join(m.Home, "run.sh")},
		Env: map[string]string{
			"RUNNER_ALLOW_RUNASROOT":   "1",
			"RUNNER_MANUALLY_TRAP_SIG": "1", // the script then passes SIGTERM on, and the job ends as canceled
			// The official image prints the program's trace. It describes the job, and the tenant's viewers may have no access to that repository.
			"ACTIONS_RUNNER_PRINT_LOG_TO_STDOUT": "false",
		},
		SecretEnv: map[string]string{"ACTIONS_RUNNER_INPUT_JITCONFIG": string(credential)},
	}
}

// gitea runs each job in a container, because the program starts the services only of such a job.
func gitea(step *ci.ForgeRunnerStep, credential []byte, m Machine) Launch {
	env := map[string]string{"BUILDX_CONFIG": buildxTarget}
	maps.Copy(env, m.JobEnv)
	// The program reports a job that it interrupts as passed, so none of its own timers may expire.
	never := (2 * ci.RunnerTimeout).String()
	config, _ := json.Marshal(map[string]any{ // strings always encode, and JSON is YAML
		"runner": map[string]any{
			"file": path.Join(m.ConfigDir, "registration.json"), "labels": []string{step.Key.Label + ":docker://" + step.JobImage},
			"envs": env, "timeout": never, "shutdown_timeout": never,
		},
		"cache": map[string]any{"enabled": false}, // it would end with the job
		"container": map[string]any{
			"valid_volumes": []string{"**"}, // the engine is the job's own
			"options":       "--volume " + m.BuildxDir + ":" + buildxTarget, "force_pull": true,
			// In a volume, the workspace would be empty for `docker run -v "$PWD:/src"`.
			"bind_workdir": true, "workdir_parent": m.WorkDir,
		},
	})
	return Launch{
		Command: []string{"gitea-runner", "daemon", "--config", path.Join(m.ConfigDir, "config.yaml")},
		Files:   map[string][]byte{"config.yaml": config, "registration.json": credential},
	}
}
