package actionsrunner

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	goruntime "runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/agent/actions/actionsjob"
	"github.com/slipway-ci/slipway/agent/actions/jobdocker"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
)

// The directories in the work directory. The job's own is REPOSITORY/REPOSITORY.
const (
	// Workflows rely on these names of GitHub's, although its manual lacks them.
	tempDir     = "_temp"
	commandsDir = "_temp/_runner_file_commands"
	eventDir    = "_temp/_github_workflow"
	homeDir     = "_temp/_github_home" // of containers
	toolDir     = "_tool"

	preloadFile = "_runner/preload.cjs"
	nodeDir     = "_node"
)

// hostedToolCache is the path that prebuilt tools such as Ruby and Python expect.
const hostedToolCache = "/opt/hostedtoolcache"

// githubVariables are the members of the github context that have a variable GITHUB_NAME.
var githubVariables = []string{
	"actor", "actor_id", "api_url", "base_ref", "event_name", "event_path", "graphql_url", "head_ref", "job", "ref", "ref_name",
	"ref_protected", "ref_type", "repository", "repository_id", "repository_owner", "repository_owner_id", "retention_days", "run_attempt", "run_id",
	"run_number", "server_url", "sha", "triggering_actor", "workflow", "workflow_ref", "workflow_sha", "workspace",
}

// job is the state of one running job, which its composite actions share at any depth. Only one goroutine uses it:
// a background step gets a copy.
type job struct {
	*actionsjob.Job
	shared, body definition
	// stop ends when the job is canceled.
	stop     context.Context
	log      *jobLog
	shells   *jobShells
	tools    *toolConditions
	local    *local
	executor executor
	engine   *jobdocker.Client
	// pulled is the set of the images that the job has checked since it began.
	pulled    *sync.Map
	began     time.Time
	actions   actionSource
	workspace string
	// forgeAPI is the URL of the forge's own API, or empty.
	forgeAPI string
	// calledFrom is the job's file if that is in another repository than the run's.
	calledFrom actions.Ref
	cacheMode  string
	// mounted is the map of the job's `container`, or empty.
	mounted pathMap

	// contexts has those that never change. jobContext lacks only job.status.
	contexts, github, jobContext object
	runner                       map[string]string
	// fixed holds the variables that a workflow cannot set, and defaults those that it can.
	fixed, defaults map[string]string
	// env holds the env of the workflow and the job, and what steps have written to GITHUB_ENV.
	env map[string]string
	// paths holds what steps have written to GITHUB_PATH, newest first.
	paths []string
	// settings is the value of the key defaults.
	settings struct {
		Run struct {
			Shell scalar
			Dir   scalar `json:"working-directory"`
		}
	}

	root                  frame
	stepCount, executions *atomic.Int64
	background            []*backgroundStep
	slots                 chan struct{} // one element for each background step that runs
	// changes is set in the copy of a background step.
	changes  *changes
	network  string
	services map[string]string // container IDs by name
	images   map[string]bool   // of Docker actions
}

// actionSource is implemented by actioncache.Cache.
type actionSource interface {
	Uses(ctx context.Context, uses string) (string, error)
	Fetch(ctx context.Context, repository, ref string) (dir string, err error)
	FetchOwn(ctx context.Context) (dir string, err error)
}

// access is what the job gets from the cluster.
type access struct {
	secrets map[string]string
	// variables replace the members of the github context that they name.
	variables map[string]string
	actions   actionSource
}

// connector returns a job's access, given the URL of its forge.
type connector func(j *job, serverURL string) (access, error)

func (j *job) path(dir string) string { return filepath.Join(j.Dir, dir) }

var directoryName = regexp.MustCompile(`^[\w-][\w.-]*$`)

// readTask decodes the job and the contexts that the coordinator has computed.
func (j *job) readTask() error {
	err := errors.Join(json.Unmarshal([]byte(cmp.Or(j.Task.Shared, "{}")), &j.shared), json.Unmarshal([]byte(j.Task.Body), &j.body))
	if err != nil {
		return err
	}
	var given map[string]json.RawMessage
	if err := json.Unmarshal([]byte(j.Task.Contexts), &given); err != nil {
		return err
	}
	for _, name := range []string{"needs", "inputs", "matrix", "strategy", "vars"} {
		text := cmp.Or(string(given[name]), "{}")
		if name != "vars" { // the others can hold outputs of jobs
			text = j.localImages(text)
		}
		j.contexts[name], err = actionsexpr.FromJSON(text)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	for name, out := range map[string]any{"job": &j.jobContext, "called_from": &j.calledFrom, "cache_mode": &j.cacheMode} {
		if given[name] == nil {
			continue
		}
		if err := json.Unmarshal(given[name], out); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	j.root = frame{steps: ungroup(j.body.Steps), inputs: j.contexts["inputs"]}
	return json.Unmarshal(given["github"], &j.github)
}

// setUp creates the job's directories and contexts.
func (j *job) setUp(connect connector) error {
	if err := j.readTask(); err != nil {
		return fmt.Errorf("cannot read the job: %w", err)
	}
	j.forgeAPI = actionsexpr.Text(j.github["api_url"])
	from, err := connect(j, actionsexpr.Text(j.github["server_url"]))
	if err != nil {
		return err
	}
	j.log.hide(slices.Collect(maps.Values(from.secrets))...)
	j.actions = from.actions
	j.contexts["secrets"] = contextOf(from.secrets, false)
	debug, _ := actionsexpr.Scope{Contexts: j.contexts}.Evaluate("(secrets.ACTIONS_STEP_DEBUG || vars.ACTIONS_STEP_DEBUG) == 'true'")
	j.log.debug = actionsexpr.Truthy(debug)

	repository := path.Base(actionsexpr.Text(j.github["repository"]))
	if !directoryName.MatchString(repository) {
		repository = "repository"
	}
	j.workspace = filepath.Join(j.Dir, repository, repository)
	j.log.workspace = j.workspace
	j.log.paths = slices.Concat(j.actionPaths(), j.containerPaths())
	maps.Copy(j.github, object{"token": from.secrets["GITHUB_TOKEN"], "workspace": j.workspace, "event_path": j.eventPath()})
	j.defaults = merged(from.variables)
	j.fixed = map[string]string{"GITHUB_ACTIONS": "true"}
	if j.cacheMode != "" {
		j.log.say("Cache mode: %s", j.cacheMode)
		j.fixed["ACTIONS_CACHE_MODE"] = j.cacheMode
	}
	for _, name := range githubVariables {
		variable := "GITHUB_" + strings.ToUpper(name)
		if value, ok := from.variables[variable]; ok {
			j.github[name] = value
		}
		j.fixed[variable] = actionsexpr.Text(j.github[name])
	}
	if err := j.setUpMachine(); err != nil {
		return fmt.Errorf("cannot create the job's directories: %w", err)
	}
	j.provideLogins()
	return errors.Join(j.provideTemp(), writeShared(j.path(preloadFile), slices.Concat(tokenGuard, manifestRedirect, renameFallback)))
}

//go:embed rename.cjs
var renameFallback []byte

func (j *job) eventPath() string { return filepath.Join(j.path(eventDir), "event.json") }

// provideTemp creates the runner's files in RUNNER_TEMP, also after a step has emptied it.
func (j *job) provideTemp() error {
	if _, err := os.Stat(j.eventPath()); err == nil {
		return nil
	}
	err := writeShared(j.eventPath(), []byte(actionsexpr.ToJSON(j.github["event"])))
	return errors.Join(err, os.MkdirAll(j.path(homeDir), 0o777), os.Chmod(j.path(homeDir), 0o777))
}

func (j *job) setUpMachine() error {
	tools := cmp.Or(j.local.env["RUNNER_TOOL_CACHE"], hostedToolCache)
	if os.MkdirAll(tools, 0o755) != nil { // the image's user is not root
		tools = j.path(toolDir)
	}
	parent := filepath.Dir(j.workspace)
	j.runner = map[string]string{
		"name": "slipway", "os": "Linux", "environment": "self-hosted", "temp": j.path(tempDir), "workspace": parent, "tool_cache": tools,
		"arch": cmp.Or(map[string]string{"amd64": "X64", "386": "X86"}[goruntime.GOARCH], strings.ToUpper(goruntime.GOARCH)),
	}
	if j.log.debug {
		j.runner["debug"] = "1"
	}
	// Containers may run as any user.
	err := os.Chmod(j.Dir, 0o755)
	if errors.Is(err, os.ErrPermission) {
		err = nil // an agent without root keeps the directory, and has opened it for all users
	}
	for _, dir := range []string{parent, j.workspace, j.path(tempDir), j.path(toolDir)} {
		err = errors.Join(err, os.MkdirAll(dir, 0o777))
		if dir != j.workspace {
			err = errors.Join(err, os.Chmod(dir, 0o777))
		}
	}
	return err
}

// scope returns what the job's own keys see now.
func (j *job) scope(ctx context.Context) actionsexpr.Scope {
	return j.newExecution(&j.root, new(step), stageMain).scope(ctx)
}

// execute runs the steps. If ctx ends, only the steps and post steps whose conditions allow that still run.
// In a debug run, the first shell runs them instead, and execute returns errDebugEnded when ctx ends.
func (j *job) execute(ctx context.Context) error {
	ready, err := j.serveShells(ctx)
	if err != nil {
		j.log.say("Warning: %v", err)
	}
	err = j.prepareSteps(ctx)
	ready()
	if j.shells.Debug {
		<-ctx.Done()
		return errDebugEnded
	}
	if err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	j.runStage(ctx, &j.root, stagePre)
	j.runStage(ctx, &j.root, stageMain)
	j.finishBackground(ctx)
	j.runStage(ctx, &j.root, stagePost)
	return j.root.failure
}

// prepareSteps evaluates the job's own keys, fetches its actions and starts its containers.
func (j *job) prepareSteps(ctx context.Context) error {
	for _, level := range []definition{j.shared, j.body} {
		env, err := evaluateVariables(j.scope(ctx), "env", level.Env)
		if err != nil {
			return j.failSetUp(err)
		}
		maps.Copy(j.env, env)
		if err := evaluate(j.scope(ctx), "defaults", level.Defaults, &j.settings); err != nil {
			return j.failSetUp(err)
		}
	}
	if err := j.prepare(ctx, &j.root); err != nil {
		return j.failSetUp(err)
	}
	nameSteps(j.root.steps)
	if err := j.startContainers(ctx); err != nil {
		return j.failSetUp(err)
	}
	return nil
}

func (j *job) failSetUp(err error) error {
	if errors.Is(err, context.Canceled) {
		err = errCanceled
	}
	j.log.setResult("failed")
	j.root.failure = j.log.failure(err)
	return j.root.failure
}

// outputs evaluates the job's outputs. As on GitHub, one that contains a secret is left empty.
func (j *job) outputs(ctx context.Context) (outputs map[string]string, err error) {
	outputs = map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(j.body.Outputs)) {
		value, invalid := j.scope(ctx).Text(j.body.Outputs[name])
		if invalid != nil {
			err = cmp.Or(err, fmt.Errorf("output %s: %w", name, invalid))
		}
		if j.log.masks().Hides(value) {
			j.log.say("Warning: output %s is empty, because it contains a secret or a masked value", name)
			value = ""
		}
		outputs[name] = value
	}
	return outputs, err
}
