package supervisor

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/actions/actionsjob"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	actionsTarget = "/.slipway/actions"
	// These are GitHub's paths. Cached files depend on them.
	actionsHomeTarget = "/home/runner"
	actionsWorkTarget = actionsHomeTarget + "/work"
	// The job's directories are in its step's workspace, so that its containers can mount them.
	// The work directory is on the home's mount, because neither a rename nor a hard link can leave a mount.
	actionsTemp = "_machine/tmp"
	actionsHome = "_machine/home"
	actionsWork = actionsHome + "/work"
)

// actionsPaths returns the paths that a GitHub Actions job's Docker socket translates.
func (w *worker) actionsPaths(e *Entry) map[string]string {
	dir := e.Workspace.Dir
	work := filepath.Join(dir, actionsWork)
	return map[string]string{
		actionsWorkTarget: work, actionsjob.ContainerDir: work,
		"/tmp": filepath.Join(dir, actionsTemp), "~": filepath.Join(dir, actionsHome),
		dir: dir, w.reportDir(): w.reportDir(), // these may be below the others
	}
}

// jobVariables returns the part of a step's variables that a GitHub Actions job gets. Names such as LOG_PATH
// and SHARD_INDEX would replace the defaults of a project that was written for GitHub.
func jobVariables(in envInput, native map[string]string) map[string]string {
	env := map[string]string{}
	maps.Copy(env, in.StepEnv)
	for name, value := range native {
		// On the host's engine, concurrent jobs would otherwise share a Compose project.
		forHostEngine := name == "COMPOSE_PROJECT_NAME" || name == "TESTCONTAINERS_HOST_OVERRIDE"
		if strings.HasPrefix(name, "SLIPWAY") || (forHostEngine && UsesHostEngine(in.Assignment)) {
			env[name] = value
		}
	}
	for name, path := range in.SecretPaths {
		if name == "DOCKER_CONFIG" { // it would hide the image's own, and ~/.docker
			name = actionsjob.LoginsVariable
		}
		env[name] = path
	}
	env["SLIPWAY_WORKSPACE"] = filepath.Join(in.Workspace.Dir, actionsWork)
	return env
}

// runActionsJob makes the spec of a GitHub Actions job start the runner in the job's image. Other specs stay unchanged.
func (w *worker) runActionsJob(e *Entry, creds *ci.Credentials, spec *runtime.Spec) error {
	a := &e.Assignment
	if a.Step.Actions == nil {
		return nil
	}
	task := a.Step.Actions.Task
	switch {
	case w.sup.deps.Builder == nil:
		return ci.Errorf(ci.Unsupported, "this agent cannot run GitHub Actions jobs")
	case task == nil || task.Image == "":
		return withReason(ci.ReasonImagePull, errors.New("the job has no image; an administrator must map its runs-on labels to one"))
	}
	program, err := w.sup.deps.Builder()
	if err != nil {
		return fmt.Errorf("cannot install the runner: %w", err)
	}
	token, endpoint, err := w.jobEndpoint()
	if err != nil {
		return err
	}
	hostEngine, err := w.prepareHostEngine(a, spec)
	if err != nil {
		return err
	}
	data, _ := json.Marshal(actionsjob.Job{ // strings always encode
		Task: *task, Attempt: a.Attempt, Secrets: jobSecrets(creds), Token: token,
		IDToken: a.Step.Actions.Permissions["id-token"] == "write" && a.Trust != ci.TrustUntrusted,
		Home:    actionsHomeTarget, Dir: actionsWorkTarget, ResultsDir: e.Workspace.Dir,
		ReportDir: w.reportDir(), Socket: dockerSocket, HostEngine: hostEngine, Shells: w.shellConfig(e).Variable(),
		ToolConditions: w.observedFile(a),
	})
	dir := w.actionsDir()
	if err := writePrivate(dir, map[string][]byte{"job.json": data}); err != nil {
		return err
	}
	spec.Image, spec.WorkDir = task.Image, actionsWorkTarget
	spec.Command = append(slices.Clone(program.Command), actionsjob.Verb, actionsTarget+"/job.json")
	spec.Mounts = append(spec.Mounts, program.Mount, endpoint, runtime.Mount{Source: dir, Target: actionsTarget, ReadOnly: true})
	spec.Writable = append(spec.Writable, dir)
	return provideJobMachine(e, spec)
}

// provideJobMachine gives a step the home, work and temporary directories of a job, which its containers can mount.
func provideJobMachine(e *Entry, spec *runtime.Spec) error {
	temp := filepath.Join(e.Workspace.Dir, actionsTemp)
	home := filepath.Join(e.Workspace.Dir, actionsHome)
	work := filepath.Join(e.Workspace.Dir, actionsWork)
	// Programs such as ssh take the home from /etc/passwd, so it is at the image's path too.
	spec.Replaced = []runtime.Mount{{Source: temp, Target: "/tmp"}, {Source: home, Target: actionsHomeTarget}, {Source: home, Target: runtime.HomePrefix}}
	return errors.Join(os.MkdirAll(work, 0o755), os.MkdirAll(temp, 0o755), os.Chmod(temp, 0o777|fs.ModeSticky))
}

// attributeToJob makes the failure of a GitHub Actions job an ordinary one. Its runner reports only to name the step that failed.
func (w *worker) attributeToJob(o *Outcome) {
	if w.entry.Assignment.Step.Actions != nil && o.Reason == ci.ReasonReportedFailure && o.ExitCode != 0 {
		o.Reason = ci.ReasonExitCode
	}
}

func (w *worker) actionsDir() string { return filepath.Join(string(w.secretsDir()), "actions") }

// markActionsJobCanceled reaches a runner that is still starting, and would miss the signal.
func (w *worker) markActionsJobCanceled() {
	if w.entry.Assignment.Step.Actions == nil {
		return
	}
	err := os.WriteFile(filepath.Join(w.actionsDir(), actionsjob.CanceledFile), nil, 0o600)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		w.logger.Warn("cannot mark a job as canceled", "error", err)
	}
}

// unwrittenReport reports whether spec names the annotations or the summary of a GitHub Actions job that has none.
func unwrittenReport(e *Entry, spec ci.ArtifactSpec) bool {
	if e.Assignment.Step.Actions == nil || spec.Report() == "" || len(spec.Paths) != 1 {
		return false
	}
	_, err := os.Lstat(filepath.Join(e.Workspace.Dir, spec.Paths[0]))
	return errors.Is(err, fs.ErrNotExist)
}
