// Package debugrun decides what a debug run repeats of a finished step, and what it does not get.
//
// The run has one rendered step, so it depends neither on the original's record nor on its host.
// It is built from a list of what it may have. It has no trigger, concurrency group, reports, artifacts or outputs,
// and so nothing that a status, gate, release or history could use.
package debugrun

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/runs/reuse"
	"github.com/slipway-ci/slipway/coordinator/runs/stepinputs"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

const (
	maxLifetime = 12 * time.Hour
	maxQueued   = time.Hour
	stopGrace   = 2 * time.Second
)

// Request asks for a debug run of a step.
type Request struct {
	Original *ci.Run
	Step     string
	// Upstream has the runs that led to Original, nearest first, as far as they can be read.
	Upstream []*ci.Run
	// Run and NoRun are the user's choice about the step's command. Ask is set if the user can be asked for one.
	Run, NoRun, Ask bool

	By    ci.Actor
	Admin bool   // of the original's tenant
	Root  string // the cluster's place in the bucket
}

// Plan returns the debug run with its workflow, but without an ID, and whether it executes the step's command.
func Plan(v *state.View, req Request) (*ci.Run, Decision, error) {
	err := check(req)
	if err != nil {
		return nil, Decision{}, err
	}
	at := req.Original.Step(req.Step).Last()
	r := asSeenBy(req.Original, at)
	run := newRun(r, at, req)
	withholdOverrides(run, r.Step(req.Step), req)
	step, err := render(r, at, req)
	if err != nil {
		return nil, Decision{}, err
	}
	if at.Target != nil { // the state authorizes it again, as for a member's run without a deploy step
		run.Role = ci.RoleMember
		run.Environment = at.Target.Environment
		step.TargetService = at.Target.Service
		step.TargetSandbox = at.Target.Sandbox
	}
	withholdCredentials(v, r, run, &step)
	decision := decide(req, run.Debug.Lacks) // before the caches, which are no credential
	step.Debug.NoRun = !decision.Runs
	if !decision.Runs {
		step.After = nil
	}
	run.Manual = []ci.ManualInput{decision.input(req.By)}
	err = inheritCaches(v, r, run, &step, at)
	if err != nil {
		return nil, Decision{}, err
	}
	run.Workflow = &ci.Workflow{Version: r.Workflow.Version, Name: r.Workflow.Name, Actions: r.Workflow.Actions, Steps: []ci.Step{step}}
	return run, decision, nil
}

func check(req Request) error {
	r := req.Original
	s, def := r.Step(req.Step), r.Workflow.Step(req.Step)
	err := state.CheckShellStep(def)
	if err != nil {
		return err
	}
	deploys := r.Promotion() != nil || s.Environment != ""
	switch {
	case req.Run && req.NoRun:
		return ci.FieldErrorf(ci.Invalid, "run_command", "run_command and no_run exclude each other")
	case !s.State.Terminal():
		return ci.Errorf(ci.Conflict, "step %s has not finished; open a shell in the step itself", s.ID)
	case s.Last() == nil || s.Last().Fence == 0:
		return ci.Errorf(ci.Conflict, "step %s never started (%s), so there is nothing to repeat; see `slipway step why %s/%[1]s`", s.ID, s.State, r.ID)
	case r.HasOwnCredentials() && r.CreatedBy != req.By && !req.Admin:
		return ci.Errorf(ci.Forbidden, "run %s has credentials in its repository URL or from --secret, so only %s or a tenant admin can debug it", r.ID, r.CreatedBy.Name)
	case deploys && !req.NoRun:
		return ci.FieldErrorf(ci.Conflict, "no_run", "step %s is part of a deployment, which a debug run does not repeat; add --no-run", s.ID)
	case def.NoManualRetry != "" && !req.NoRun:
		return ci.FieldErrorf(ci.Conflict, "no_run", "step %s must not run again (%s); add --no-run", s.ID, def.NoManualRetry)
	}
	return nil
}

// asSeenBy returns a copy of r without the attempts that were assigned after at, and without their outputs.
func asSeenBy(r *ci.Run, at *ci.Attempt) *ci.Run {
	then := *r
	then.Steps = nil
	for i, now := range r.Steps {
		s := *now
		then.Steps = append(then.Steps, &s)
		s.Attempts = slices.DeleteFunc(slices.Clone(s.Attempts), func(a *ci.Attempt) bool { return a.Fence == 0 || a.Fence > at.Fence })
		if len(s.Attempts) == len(now.Attempts) {
			continue
		}
		s.Outputs = nil
		if len(s.Attempts) == 0 {
			continue
		}
		last := s.Attempts[len(s.Attempts)-1]
		s.Generation = last.Generation
		s.Result = last.ID
		s.Outputs = state.Outputs(&r.Workflow.Steps[i], last)
		s.State = ci.StepFailed
		if last.Decided() == ci.AttemptSucceeded {
			s.State = ci.StepPassed
		}
	}
	return &then
}

func newRun(r *ci.Run, at *ci.Attempt, req Request) *ci.Run {
	debug := &ci.DebugRun{Run: r.ID, RunName: ci.RunName(r.Workflow.Name, r.Number), ImageDigest: at.ImageDigest, Platform: at.Platform}
	if t := r.Trigger; t != nil {
		debug.Link = &ci.Trigger{Repo: t.Repo, Event: t.Event, File: t.File, Dir: t.Dir, PullRequest: t.PullRequest}
	}
	split, _ := state.SplitOf(r, req.Step)
	if split != nil {
		debug.Split = new(*split)
		debug.Split.Tracked = false
	}
	if at.Placement != nil {
		debug.Placement = new(*at.Placement)
		debug.Placement.Timeout = maxLifetime
		debug.Placement.SoftFail = false
		debug.Uploaders = uploaders(r, req.Step)
	}
	return &ci.Run{
		Tenant: r.Tenant, Source: r.Source, RepoLogin: r.RepoLogin, Change: r.Change, Dir: r.Directory(), File: r.WorkflowFile(),
		Params: expr.Params(r, req.Step), Environment: r.Environment, Actions: r.Actions, NoCache: r.NoCache,
		Trust: trustOf(r), Debug: debug, Try: r.Try,
		Tags: slices.DeleteFunc(slices.Clone(r.Tags), func(tag ci.RunTag) bool { return tag.Digest == "" }),
	}
}

func uploaders(r *ci.Run, except string) (list []ci.DebugUploader) {
	for _, s := range r.Steps {
		if s.ID == except {
			continue
		}
		for _, a := range s.Attempts {
			list = append(list, ci.DebugUploader{Step: s.ID, Number: a.Number, Fence: a.Fence})
		}
	}
	return list
}

// render returns the step as the attempt received it, without the keys that produce results or order steps.
func render(r *ci.Run, at *ci.Attempt, req Request) (ci.Step, error) {
	s, err := expr.RenderStep(r, r.Workflow.Step(req.Step))
	if err != nil {
		return s, err
	}
	s = *s.WithoutSecrets(at.MissingSecrets)
	s.Resources = s.OwnResources(at.Resources)
	if at.Reused != nil { // it has reserved nothing
		s.Resources = r.Workflow.Step(s.ID).Resources
	}
	s.Services = slices.Clone(expr.WithStartedServices(r, &s).Services)
	for i, digest := range at.ServiceDigests[:min(len(at.ServiceDigests), len(s.Services))] {
		s.Services[i].Image = pinned(s.Services[i].Image, digest)
	}
	env := expr.Variables(r, s.ID)
	maps.Copy(env, s.Env)
	out := ci.Step{
		ID: s.ID, Name: s.Name, Line: s.Line, Variant: s.Variant,
		Executor: s.Executor, Queue: s.Queue, Tags: s.Tags, Resources: s.Resources, Priority: s.Priority,
		Pull: s.Pull, Run: s.Run, Shell: s.Shell, Command: s.Command, Workdir: s.Workdir, User: s.User, After: s.After, Annotates: s.Annotates,
		Env: env, Withheld: reuse.Withheld(r, &s), Secrets: s.Secrets, RegistryAuth: s.RegistryAuth,
		Checkout: s.Checkout, Sources: s.Sources, SkipIfPassed: s.SkipIfPassed, Inputs: stepinputs.Locate(req.Root, r, s.Inputs),
		Caches: s.Caches, Workspace: s.Workspace, IncrementalPaths: s.IncrementalPaths, ToolCache: s.ToolCache, Services: s.Services,
		Docker: s.Docker, PrivateEngine: s.PrivateEngine, Network: s.Network, RunsIn: s.RunsIn, S3: s.S3, OnDisconnect: s.OnDisconnect,
		Completion: ci.CompletionExit, Timeout: maxLifetime, QueueTimeout: maxQueued, CancelSignal: "SIGTERM", CancelGrace: stopGrace,
		Debug: &ci.DebugStep{Timeout: s.Timeout},
	}
	// A shell may be silent, so the command gets the time that the original had instead.
	if s.SilenceTimeout > 0 && at.Reason == ci.ReasonTimeout {
		out.Debug.Timeout = max(s.SilenceTimeout, at.FinishedAt.Sub(at.StartedAt).Round(time.Second))
	}
	if s.Actions == nil {
		out.Image = pinned(s.Image, at.ImageDigest)
		endLike(&s, &out)
		return out, nil
	}
	out.Actions, err = renderJob(*r, at, s.ID)
	return out, err
}

// endLike has the debug run's command judged and stopped as the original's was.
func endLike(original, debug *ci.Step) {
	if original.Completion != ci.CompletionAuto {
		debug.Debug.Completion = original.Completion
	}
	debug.CancelGrace = original.CancelGrace
	if !strings.HasPrefix(original.CancelSignal, "SIGUSR") { // these would not end the debug run's main process
		debug.CancelSignal = original.CancelSignal
	}
}

// renderJob returns a GitHub Actions job with its task, and with a cache-mode that saves nothing.
func renderJob(r ci.Run, at *ci.Attempt, step string) (*ci.ActionsStep, error) {
	r.Workflow = new(*r.Workflow)
	r.Workflow.Steps = slices.Clone(r.Workflow.Steps)
	def := r.Workflow.Step(step)
	job := *def.Actions
	job.CacheMode = "none"
	if actions.CacheAccessOf(def.Actions.CacheMode).Restore {
		job.CacheMode = "read"
	}
	def.Actions = &job
	task, err := actions.Task(&r, step, at)
	if err != nil {
		return nil, err
	}
	task.Image = pinned(task.Image, at.ImageDigest)
	job.Task = task
	return &job, nil
}

// pinned returns the digest if other hosts can pull it. An image from no registry has only an ID, and keeps its name.
func pinned(name, digest string) string {
	if strings.Contains(digest, "@") {
		return digest
	}
	return name
}

// ImageWarnings compares the image that the attempt of a debug run has with the original's. It returns nil for other runs.
func ImageWarnings(r *ci.Run, digest string) []string {
	if r.Debug == nil || cmp.Or(r.Debug.ImageDigest, digest) == digest {
		return nil
	}
	return []string{"this host's image is " + digest + ", but the original ran in " + r.Debug.ImageDigest}
}
