package actionsrunner

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	goruntime "runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/nektos/act/pkg/common"
	"github.com/nektos/act/pkg/container"
	"github.com/nektos/act/pkg/model"
	"github.com/nektos/act/pkg/runner"
	"github.com/sirupsen/logrus"

	"github.com/slipway-ci/slipway/internal/actioncache"
	"github.com/slipway-ci/slipway/internal/actionsjob"
	"github.com/slipway-ci/slipway/internal/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The directories in the step's workspace. The job's own is REPOSITORY/REPOSITORY.
const (
	tempDir = "_temp"
	actDir  = "_act" // scripts, actions and the files that steps write
	toolDir = "_tool"
	homeDir = "_home" // of containers
	nodeDir = "_node"
)

// hostedToolCache is the path that prebuilt tools such as Ruby and Python expect.
const hostedToolCache = "/opt/hostedtoolcache"

// githubVariables are the members of the github context that have a variable GITHUB_NAME.
var githubVariables = []string{
	"actor", "actor_id", "api_url", "base_ref", "event_name", "graphql_url", "head_ref", "job", "ref", "ref_name", "ref_protected",
	"ref_type", "repository", "repository_id", "repository_owner", "repository_owner_id", "retention_days", "run_attempt", "run_id",
	"run_number", "server_url", "sha", "triggering_actor", "workflow", "workflow_ref", "workflow_sha",
}

// job is the state of one running job.
type job struct {
	*actionsjob.Job
	definition *definition
	contexts   *contexts
	log        *jobLog
	local      *local
	machine    *machine
	engine     *engine
	act        *runner.RunContext
	// env is the job's env until act has started.
	env map[string]string
	// fixed holds the variables that a workflow cannot set, and defaults those that it can.
	fixed, defaults map[string]string
	// forgeAPI is the URL of the forge's own API, or empty.
	forgeAPI string

	network    string
	services   []string
	at         position
	title      string
	stepErrors map[string]error // by step ID
	failure    error
	state      savedState
}

// access is what the job gets from the cluster.
type access struct {
	secrets map[string]string
	// variables replace the members of the github context that they name.
	variables map[string]string
	actions   runner.ActionCache
	// uses, if set, turns the URL of an action into the form that act reads.
	uses func(context.Context, string) (string, error)
}

// connector returns a job's access, given the URL of its forge.
type connector func(j *job, serverURL string) (access, error)

func (j *job) path(dir string) string { return filepath.Join(j.Dir, dir) }

// environment returns the variables of a process, given those that act has computed for its step.
func (j *job) environment(step map[string]string) map[string]string {
	env := mapValues(step, unescape)
	delete(env, "ACT")
	delete(env, "RUNNER_PERFLOG")
	if env["ImageOS"] == platform {
		delete(env, "ImageOS")
	}
	for name, value := range j.defaults {
		if _, set := env[name]; !set {
			env[name] = value
		}
	}
	maps.Copy(env, j.fixed)
	actioncache.UseOwnToken(env, j.Token, j.forgeAPI)
	return env
}

var directoryName = regexp.MustCompile(`^[\w-][\w.-]*$`)

// setUp creates the job's directories and contexts, and act's state.
func (j *job) setUp(ctx context.Context, connect connector) (err error) {
	if j.definition, err = parseDefinition(j.Task.Shared, j.Task.Body); err != nil {
		return fmt.Errorf("cannot read the job: %w", err)
	}
	var given struct {
		GitHub                          map[string]any
		Needs, Inputs, Matrix, Strategy any
		Vars                            map[string]string
	}
	if err := json.Unmarshal([]byte(j.Task.Contexts), &given); err != nil || given.GitHub == nil {
		return errors.Join(errors.New("cannot read the job's contexts"), err)
	}
	j.forgeAPI = textOf(given.GitHub["api_url"])
	from, err := connect(j, textOf(given.GitHub["server_url"]))
	if err != nil {
		return err
	}
	j.log.hide(slices.Collect(maps.Values(from.secrets))...)
	for _, step := range j.definition.steps {
		step.Uses = j.localImages(step.Uses)
		if from.uses != nil {
			if step.Uses, err = from.uses(ctx, step.Uses); err != nil {
				return err
			}
		}
	}
	j.fixed, j.defaults = map[string]string{}, from.variables
	for _, name := range githubVariables {
		variable := "GITHUB_" + strings.ToUpper(name)
		if value, ok := from.variables[variable]; ok {
			given.GitHub[name] = value
		}
		j.fixed[variable] = textOf(given.GitHub[name])
	}
	repository := path.Base(j.fixed["GITHUB_REPOSITORY"])
	if !directoryName.MatchString(repository) || repository == ci.ActionsSummaryFile || repository == ci.ActionsAnnotationsFile {
		repository = "repository"
	}
	j.log.workspace = filepath.Join(j.Dir, repository, repository)
	j.log.debug = cmp.Or(from.secrets["ACTIONS_STEP_DEBUG"], given.Vars["ACTIONS_STEP_DEBUG"]) == "true"
	if err := j.setUpMachine(); err != nil {
		return fmt.Errorf("cannot create the job's directories: %w", err)
	}

	event, _ := json.Marshal(cmp.Or[any](given.GitHub["event"], struct{}{})) // it was decoded from JSON
	eventPath := filepath.Join(j.machine.ActPath, "workflow/event.json")
	if err := errors.Join(os.MkdirAll(filepath.Dir(eventPath), 0o755), os.WriteFile(eventPath, event, 0o644)); err != nil {
		return err
	}
	maps.Copy(given.GitHub, map[string]any{"token": from.secrets["GITHUB_TOKEN"], "workspace": j.machine.Path, "event_path": eventPath})
	for file, variable := range fileCommands {
		given.GitHub[strings.ToLower(strings.TrimPrefix(variable, "GITHUB_"))] = filepath.Join(filepath.Dir(eventPath), file)
	}
	github, _ := escapeJSON(given.GitHub).(map[string]any)
	*j.contexts = contexts{
		GitHub: github, Needs: escapeJSON(j.localImagesIn(given.Needs)), Inputs: escapeJSON(j.localImagesIn(given.Inputs)),
		Matrix: escapeJSON(j.localImagesIn(given.Matrix)), Strategy: escapeJSON(given.Strategy), Job: map[string]any{},
	}
	event, _ = json.Marshal(cmp.Or[any](github["event"], struct{}{}))
	j.act = j.newRunContext(from, given.Vars, string(event))
	return nil
}

func textOf(value any) string {
	switch v := value.(type) {
	case nil:
		return ""
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64)
	}
	return fmt.Sprint(value)
}

func (j *job) setUpMachine() error {
	tools := cmp.Or(j.local.env["RUNNER_TOOL_CACHE"], hostedToolCache)
	if os.MkdirAll(tools, 0o755) != nil { // the image's user is not root
		tools = j.path(toolDir)
	}
	j.local.env["RUNNER_TOOL_CACHE"] = tools
	parent := filepath.Dir(j.log.workspace)
	runnerContext := map[string]string{
		"name": platform, "os": "Linux", "environment": "self-hosted", "temp": j.path(tempDir), "workspace": parent,
		"arch": cmp.Or(map[string]string{"amd64": "X64", "386": "X86"}[goruntime.GOARCH], strings.ToUpper(goruntime.GOARCH)),
	}
	if j.log.debug {
		runnerContext["debug"] = "1"
	}
	j.machine = &machine{
		HostEnvironment: &container.HostEnvironment{Path: j.log.workspace, ActPath: j.path(actDir)},
		job:             j, executor: j.local, extracted: map[string]bool{},
		runner: map[string]any{"tool_cache": tools, contextsMember: j.contexts},
	}
	j.engine.check = j.machine.checkFiles
	for name, value := range runnerContext {
		j.machine.runner[name], j.fixed["RUNNER_"+strings.ToUpper(name)] = value, value
	}
	for _, name := range []string{"NO_PROXY", "no_proxy"} {
		if hosts := j.local.env[name]; hosts != "" && hosts != "*" {
			j.local.env[name] = hosts + "," + jobendpoint.Host
		}
	}
	// Containers may run as any user.
	err := os.Chmod(j.Dir, 0o755)
	if errors.Is(err, os.ErrPermission) {
		err = nil // an agent without root keeps the directory, and has opened it for all users
	}
	for _, dir := range []string{parent, j.machine.Path, j.path(tempDir), j.path(toolDir), j.path(homeDir)} {
		err = errors.Join(err, os.MkdirAll(dir, 0o777))
		if dir != j.machine.Path {
			err = errors.Join(err, os.Chmod(dir, 0o777))
		}
	}
	return err
}

// newRunContext describes the job to act as one without a container and services, on a host.
func (j *job) newRunContext(from access, vars map[string]string, event string) *runner.RunContext {
	github := mapValues(j.fixed, escape)
	github["SHA_REF"] = github["GITHUB_SHA"]
	// act would look for the missing values in a git repository, for each expression.
	for _, name := range []string{"SHA_REF", "GITHUB_REF", "GITHUB_REPOSITORY"} {
		github[name] = cmp.Or(github[name], "unknown")
	}
	config := &runner.Config{
		Actor: github["GITHUB_ACTOR"], EventName: github["GITHUB_EVENT_NAME"], Env: github,
		Secrets: mapValues(from.secrets, escape), Vars: mapValues(vars, escape), Token: from.secrets["GITHUB_TOKEN"],
		Workdir: j.machine.Path, BindWorkdir: true, NoSkipCheckout: true, LogOutput: true,
		Platforms:   map[string]string{platform: "-self-hosted"},
		ActionCache: rewritingCache{from.actions}, ActionCacheDir: filepath.Join(j.machine.ActPath, "cache"),
	}
	// act would send these two secrets to the registry of every Docker action. It matches names exactly, and expressions do not.
	for _, name := range []string{"DOCKER_USERNAME", "DOCKER_PASSWORD"} {
		if value, ok := config.Secrets[name]; ok {
			config.Secrets[strings.ToLower(name)] = value
			delete(config.Secrets, name)
		}
	}
	workflow := &model.Workflow{
		Name: github["GITHUB_WORKFLOW"], Jobs: map[string]*model.Job{j.Task.Job: {RawRunsOn: *scalar(platform), Steps: j.definition.steps}},
	}
	return &runner.RunContext{
		Name:   string(j.Attempt), // part of the names of containers
		Config: config, Run: &model.Run{Workflow: workflow, JobID: j.Task.Job}, EventJSON: event,
		Env: map[string]string{}, StepResults: map[string]*model.StepResult{}, JobContainer: j.machine,
	}
}

// rewritingCache rewrites the metadata of remote actions.
type rewritingCache struct{ runner.ActionCache }

// GetTarArchive implements runner.ActionCache.
func (c rewritingCache) GetTarArchive(ctx context.Context, repository, commit, name string) (io.ReadCloser, error) {
	archive, err := c.ActionCache.GetTarArchive(ctx, repository, commit, name)
	if err != nil {
		return nil, err
	}
	return rewriteMetadata(name, archive)
}

// takeOver replaces the environment that act has set up, and the variables that it has copied from the runner's process.
func (j *job) takeOver(ctx context.Context) {
	j.act.JobContainer, j.act.Env = j.machine, j.env
	j.computeSteps(ctx)
}

// execute runs the steps. If stop ends, only the steps and post steps whose conditions allow that still run.
func (j *job) execute(stop context.Context) (err error) {
	ctx := common.WithJobCancelContext(common.WithJobErrorContainer(context.WithoutCancel(stop)), stop)
	observed := ctx
	logger := newLogger(func(e *logrus.Entry) { j.observe(observed, e) })
	ctx, stop = common.WithLogger(ctx, logger), common.WithLogger(stop, logger)
	defer func() {
		if cause := recover(); cause != nil { // act panics on some invalid input
			err = fmt.Errorf("cannot run step %q: %v", j.title, cause)
			j.log.error(err.Error())
		}
	}()

	j.act.GetNodeToolFullPath(ctx)
	j.act.ExprEval = j.act.NewExpressionEvaluator(ctx)
	if err := j.applySettings(ctx); err != nil {
		return j.failSetUp(err)
	}
	if err := j.startContainers(stop); err != nil {
		return j.failSetUp(err)
	}
	j.contexts.completeJob()
	if defaults := &j.act.Run.Job().Defaults.Run; j.machine.executor != j.local || j.local.find("bash") == "" {
		defaults.Shell = cmp.Or(defaults.Shell, "sh")
	}
	if j.network != "" {
		j.log.begin("Download actions", true)
	}
	j.env = maps.Clone(j.act.Env)
	steps, err := j.act.Executor()
	if err == nil {
		err = steps(ctx)
	}
	j.noteFailure(ctx)
	switch {
	case j.failure != nil:
		return j.failure
	case err != nil:
		return j.failSetUp(err)
	case j.act.Run.Job().Result != "success":
		return j.failSetUp(errors.New("the job's steps did not run"))
	}
	return nil
}

func (j *job) failSetUp(err error) error {
	message := explain(err.Error())
	j.log.error(message)
	j.log.setResult("failed")
	return errors.New(message)
}

// outputs evaluates the job's outputs. As on GitHub, one that contains a secret is left empty.
func (j *job) outputs(ctx context.Context) (outputs map[string]string, err error) {
	outputs = map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(j.definition.outputs)) {
		value, invalid := j.text(ctx, j.definition.outputs[name])
		if invalid != nil {
			err = cmp.Or(err, fmt.Errorf("output %s: %w", name, invalid))
		}
		if value = unescape(value); j.log.masks().Data(value) != value {
			j.log.say("Warning: output %s is empty, because it contains a secret or a masked value", name)
			value = ""
		}
		outputs[name] = value
	}
	return outputs, err
}
