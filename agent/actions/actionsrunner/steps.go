package actionsrunner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
)

// stage is one of the three passes over a job's steps.
type stage int

const (
	stagePre stage = iota
	stageMain
	stagePost
)

// The values of job.status, and of a step's outcome and conclusion.
const (
	statusSuccess  = "success"
	statusFailure  = "failure"
	statusCanceled = "cancelled"
	statusSkipped  = "skipped"
)

var (
	errStepTimeout = errors.New("the step exceeded its timeout-minutes")
	errCanceled    = errors.New("the job was canceled")
)

// frame is a list of steps with their own steps and inputs contexts: the job's, or those of one use
// of a composite action. All other state is the job's.
type frame struct {
	steps  []*step
	action *action // nil for the job
	depth  int
	// caller is the execution of the composite action's current stage.
	caller  *execution
	inputs  any
	results actionsexpr.Object
	// started lists the steps whose actions have begun. Their post stages run in reverse order.
	started []*step
	// failure is the first one that continue-on-error did not cover.
	failure error
}

func (f *frame) stepsOf(at stage) []*step {
	steps := slices.Clone(f.steps)
	if at == stagePost {
		steps = slices.Clone(f.started)
		slices.Reverse(steps)
	}
	return slices.DeleteFunc(steps, func(s *step) bool { return !s.has(at) })
}

// execution is one stage of one step.
type execution struct {
	job   *job
	frame *frame
	step  *step
	stage stage
	// number is unique in the job.
	number string
	// canceled is true if the job was canceled before the execution began.
	canceled bool
	// env has the variables of the step and of the steps that enclose it.
	env map[string]string
	// github has the members of that context which depend on the step.
	github  map[string]string
	outputs actionsexpr.Object
	// queued is called when a background step has a slot or waits for one.
	queued func()
}

// newExecution also serves the keys outside steps, with an empty step.
func (j *job) newExecution(f *frame, s *step, at stage) *execution {
	x := &execution{job: j, frame: f, step: s, stage: at, canceled: j.stop.Err() != nil}
	x.github = map[string]string{"action": s.contextName, "action_repository": "", "action_ref": ""}
	if f.caller != nil {
		x.env = f.caller.env
		maps.Copy(x.github, f.caller.github)
		x.github["action_path"] = f.action.dir
	}
	x.number = strconv.FormatInt(j.executions.Add(1), 10)
	for _, name := range commandFiles {
		x.github[name] = filepath.Join(j.path(commandsDir), name+"_"+x.number)
	}
	return x
}

func statusOf(failure error, canceled bool) string {
	switch {
	case canceled || errors.Is(failure, errCanceled) || errors.Is(failure, errStepCanceled):
		return statusCanceled
	case failure != nil:
		return statusFailure
	}
	return statusSuccess
}

// scope returns what the execution's expressions see now.
func (x *execution) scope(ctx context.Context) actionsexpr.Scope {
	j, f := x.job, x.frame
	github := maps.Clone(j.github)
	for name, value := range x.github {
		github[name] = value
	}
	status := statusOf(j.root.failure, x.canceled)
	jobContext := object{"status": status}
	maps.Copy(jobContext, j.jobContext)
	if f.caller != nil {
		// A composite action starts with success, also in a job that has failed or was canceled.
		own := statusOf(f.failure, x.canceled && !f.caller.canceled)
		github["action_status"] = own
		if x.stage == stageMain {
			status = own
		}
	}
	contexts := maps.Clone(j.contexts)
	maps.Copy(contexts, object{
		"github": github, "job": jobContext, "runner": contextOf(j.runner, false), "steps": &f.results, "inputs": f.inputs,
		"env": contextOf(merged(j.env, x.env), true),
	})
	return actionsexpr.Scope{
		Contexts: contexts,
		Status: map[string]bool{
			"always": true, statusSuccess: status == statusSuccess, statusFailure: status == statusFailure, statusCanceled: x.canceled,
		},
		HashFiles: func(patterns []string) (string, error) {
			var onHost []string
			for _, pattern := range patterns {
				rest := strings.TrimLeft(pattern, "!")
				onHost = append(onHost, strings.TrimSuffix(pattern, rest)+j.mounted.toHost(rest))
			}
			return hashFiles(ctx, j.workspace, onHost)
		},
	}
}

// processScope is the scope of run and with. As on GitHub, github and runner have the paths of the job's container there.
func (x *execution) processScope(ctx context.Context) actionsexpr.Scope {
	scope := x.scope(ctx)
	github, _ := scope.Contexts["github"].(object)
	for name, value := range github {
		if text, ok := value.(string); ok {
			github[name] = x.job.mounted.toContainer(text)
		}
	}
	scope.Contexts["runner"] = contextOf(x.job.mounted.variables(x.job.runner), false)
	return scope
}

// runStage executes one stage of a frame's steps. ctx ends with the timeout of an enclosing step,
// but not with the job's cancellation.
func (j *job) runStage(ctx context.Context, f *frame, at stage) {
	for _, s := range f.stepsOf(at) {
		if j.shells.Debug && (f.failure != nil || j.stop.Err() != nil) {
			return
		}
		if s.Background && at == stageMain {
			j.startBackground(ctx, s)
			continue
		}
		err := j.newExecution(f, s, at).run(ctx)
		f.failure = cmp.Or(f.failure, err)
	}
}

// run evaluates the step's keys in GitHub's order: env, name, if, timeout-minutes, those of the
// script or action, and after a failure continue-on-error. It returns the failure that counts.
func (x *execution) run(ctx context.Context) error {
	log := x.job.log
	own, err := evaluateVariables(x.scope(ctx), "env", x.step.Env)
	x.env = merged(x.env, own)
	title := ""
	if x.frame.caller == nil {
		title = x.title(ctx)
		log.begin(title, x.stage != stageMain)
	}
	runs := false
	if err == nil {
		runs, err = x.condition(ctx)
	}
	if runs {
		err = x.perform(ctx)
	}
	err = log.failure(err)
	outcome := statusOf(err, false)
	if !runs && err == nil {
		outcome = statusSkipped
	}
	conclusion := outcome
	if runs && outcome == statusFailure && x.continuesOnError(ctx) {
		conclusion = statusSuccess
		err = nil
	}
	if x.stage == stageMain && x.step.ID != "" {
		result := new(actionsexpr.Object)
		result.Set("outputs", &x.outputs)
		result.Set("outcome", outcome)
		result.Set("conclusion", conclusion)
		x.frame.results.Set(string(x.step.ID), result)
	}
	if x.frame.caller != nil {
		return err
	}
	switch {
	case errors.Is(err, errStepCanceled):
		log.setResult("canceled")
	case outcome == statusSkipped:
		log.setResult("skipped")
	case outcome != statusSuccess:
		log.setResult("failed")
	}
	if err != nil && !x.step.controls() { // the error of a wait names the step that failed
		return fmt.Errorf("step %q failed: %w", log.masks().String(title), err)
	}
	return err
}

func (x *execution) title(ctx context.Context) string {
	s := x.step
	title, err := x.scope(ctx).Text(string(s.Name))
	if err != nil {
		title = string(s.Name)
	}
	if s.controls() {
		return cmp.Or(title, s.controlTitle())
	}
	subject := string(s.Uses)
	if s.Run != nil { // it stays unevaluated, because a later add-mask could not hide its values
		subject, _, _ = strings.Cut(strings.TrimSpace(string(*s.Run)), "\n")
	}
	switch x.stage {
	case stagePre:
		return "Pre " + cmp.Or(title, subject)
	case stagePost:
		return "Post " + cmp.Or(title, subject)
	default:
		return cmp.Or(title, "Run "+subject)
	}
}

func (x *execution) condition(ctx context.Context) (bool, error) {
	if x.step.controls() {
		return true, nil
	}
	if x.stage == stageMain {
		runs, err := x.scope(ctx).Condition(actionsexpr.Unwrap(string(x.step.If)))
		if err != nil {
			return false, fmt.Errorf("cannot evaluate %q: %w", "if: "+x.step.If, err)
		}
		return runs, nil
	}
	// pre-if and post-if have no implicit success().
	source := x.step.action.Runs.PreIf
	if x.stage == stagePost {
		source = x.step.action.Runs.PostIf
	}
	value, err := x.scope(ctx).Evaluate(cmp.Or(actionsexpr.Unwrap(string(source)), "always()"))
	if err != nil {
		return false, fmt.Errorf("cannot evaluate the action's condition %q: %w", source, err)
	}
	return actionsexpr.Truthy(value), nil
}

func (x *execution) continuesOnError(ctx context.Context) bool {
	continues, err := x.scope(ctx).Bool(string(x.step.ContinueOnError), false)
	if err != nil {
		x.job.log.say("Error: continue-on-error: %v", err)
	}
	return continues
}

// outlivesCancel reports whether the step would continue if the job were canceled while it runs.
func (x *execution) outlivesCancel(ctx context.Context) bool {
	if x.canceled {
		return true
	}
	assumed := *x
	assumed.canceled = true
	runs, _ := assumed.condition(ctx) // an error stops the step
	return runs
}

// perform runs the step's script or action within its timeout.
func (x *execution) perform(ctx context.Context) error {
	if x.step.controls() {
		return x.job.control(x.step)
	}
	if x.step.Background && x.stage == stageMain {
		release, err := x.takeSlot(ctx)
		if err != nil {
			return err
		}
		defer release()
	}
	timeout, err := x.scope(ctx).Text(string(x.step.Timeout))
	if err != nil {
		return fmt.Errorf("timeout-minutes: %w", err)
	}
	minutes := actionsexpr.Number(timeout)
	if minutes < 0 || math.IsNaN(minutes) {
		return fmt.Errorf("timeout-minutes must be a positive number, not %q", timeout)
	}
	if minutes > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, time.Duration(min(minutes, 1e6)*float64(time.Minute)), errStepTimeout)
		defer cancel()
	}
	if x.step.Run != nil {
		return x.withProcess(ctx, x.runScript)
	}
	return x.runAction(ctx)
}

func (x *execution) runAction(ctx context.Context) error {
	s := x.step
	if s.action == nil {
		if err := x.job.load(ctx, x.frame, s); err != nil {
			return err
		}
		if s.has(stagePre) {
			x.job.log.say("Warning: as on GitHub, the pre stage of the local action %s does not run", s.Uses)
		}
	}
	if !slices.Contains(x.frame.started, s) {
		x.frame.started = append(x.frame.started, s)
	}
	x.github["action_repository"] = s.action.repository
	x.github["action_ref"] = s.action.ref
	inputs, err := x.inputs(ctx)
	if err != nil {
		return err
	}
	if s.action.frame != nil {
		return x.runComposite(ctx, inputs)
	}
	return x.withProcess(ctx, func(ctx context.Context, out *output) error {
		if s.action.Runs.Using == "docker" {
			return x.runDocker(ctx, inputs, out)
		}
		script := filepath.Join(s.action.dir, s.action.program(x.stage))
		argv := []string{nodeCommand, "--require", x.job.path(preloadFile), script}
		return x.start(ctx, process{argv: argv, env: inputVariables(inputs), dir: x.job.workspace}, out)
	})
}

func (x *execution) runComposite(ctx context.Context, inputs *actionsexpr.Object) error {
	a := x.step.action
	f := a.frame
	f.caller = x
	f.inputs = inputs
	f.failure = nil
	x.job.runStage(ctx, f, x.stage)
	if x.stage != stageMain {
		return f.failure
	}
	end := x.job.newExecution(f, new(step), stageMain)
	if end.canceled && !x.canceled { // it may have skipped steps
		f.failure = cmp.Or(f.failure, errCanceled)
	}
	scope := end.scope(ctx)
	for _, name := range slices.Sorted(maps.Keys(a.Outputs)) {
		value, err := scope.Text(string(a.Outputs[name].Value))
		if err != nil {
			return cmp.Or(f.failure, fmt.Errorf("output %s: %w", name, err))
		}
		x.outputs.Set(name, value)
	}
	return f.failure
}
