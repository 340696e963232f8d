package supervisor

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/actions/forgeprogram"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

const (
	forgeRunnerTarget = "/.slipway/runner"
	// buildxDir is in the job's work directory.
	buildxDir = "_buildx"
)

// forgeRunnerVariables returns the variables of a forge's runner. Its job knows nothing of Slipway, and gets no access to the step API.
func forgeRunnerVariables(in envInput) map[string]string {
	env := map[string]string{"DOCKER_CONFIG": in.SecretPaths["DOCKER_CONFIG"]}
	maps.Copy(env, in.StepEnv)
	return env
}

// runForgeRunner makes the spec of a forge's runner start that program. Other specs stay unchanged.
func (w *worker) runForgeRunner(e *Entry, creds *ci.Credentials, spec *runtime.Spec) error {
	step := e.Assignment.Step.ForgeRunner
	if step == nil {
		return nil
	}
	machine := forgeprogram.Machine{
		Home: actionsHomeTarget, ConfigDir: forgeRunnerTarget, WorkDir: actionsWorkTarget, BuildxDir: actionsWorkTarget + "/" + buildxDir,
		JobEnv: map[string]string{},
	}
	for name, value := range hostnet.ParseEnviron(spec.Env) {
		_, forAllSteps := w.sup.deps.StepEnv[name]
		if forAllSteps || slices.Contains(proxyVariables, strings.ToUpper(name)) {
			machine.JobEnv[name] = value
		}
	}
	launch, err := forgeprogram.For(step, creds.Secrets[ci.RunnerCredential], machine)
	if err != nil {
		return err
	}
	dir := filepath.Join(string(w.secretsDir()), "runner")
	err = errors.Join(writePrivate(dir, launch.Files), w.secretsDir().addVariables(spec, launch.SecretEnv), provideJobMachine(e, spec))
	if err != nil {
		return err
	}
	spec.Command, spec.WorkDir, spec.Env = launch.Command, actionsHomeTarget, hostnet.Overlay(spec.Env, launch.Env)
	spec.Mounts = append(spec.Mounts, runtime.Mount{Source: dir, Target: forgeRunnerTarget})
	spec.Writable = append(spec.Writable, dir)

	// The job's container may have any user, and Buildx writes beside its configuration.
	buildx := filepath.Join(e.Workspace.Dir, actionsWork, buildxDir)
	return errors.Join(os.MkdirAll(buildx, 0o777), os.Chmod(buildx, 0o777),
		os.WriteFile(filepath.Join(buildx, mirrorref.BuildKitFile), []byte(mirrorref.BuildKitConfig), 0o644))
}
