package actions

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// Verdict says what becomes of a job on the assumed Runners, for a link that leaves out nothing.
type Verdict string

// The verdicts. `slipway lint -o json` prints them.
const (
	Runs        Verdict = "runs"
	Fails       Verdict = "fails"
	HeldBack    Verdict = "held_back"   // by a job that fails or is unsupported
	Unsupported Verdict = "unsupported" // it needs another system
	Skipped     Verdict = "skipped"     // no event starts it
	Unknown     Verdict = "unknown"
)

// Forecast predicts the runs of a workflow from its files.
type Forecast struct {
	File string `json:"file"`
	// CanPass means that a job runs, and that no job is known to fail a run or has an unknown verdict.
	CanPass bool `json:"can_pass"`
	// Error is the first error of an invalid file, which has no Jobs.
	Error string        `json:"error,omitempty"`
	Jobs  []JobForecast `json:"jobs"`

	// OnPush means that a push to a branch or a pull request starts the workflow.
	OnPush bool `json:"on_push"`

	// Reusable means that only other workflows start this one. Calls has the paths of those that it calls.
	Reusable bool     `json:"-"`
	Calls    []string `json:"-"`

	compiled *compiler // nil for an invalid file
}

// JobForecast covers the combinations of a job that have one verdict.
type JobForecast struct {
	// Job is the job's id, after those of its callers.
	Job          string  `json:"job"`
	Verdict      Verdict `json:"verdict"`
	Combinations int     `json:"combinations"`
	Reason       string  `json:"reason,omitempty"`
	// Hint is the remedy for the Reason, if there is one.
	Hint string `json:"hint,omitempty"`
	// LeaveOut is the job's name for a link, if it fails because it needs a service of GitHub.
	LeaveOut string `json:"leave_out,omitempty"`
	// HasEnvironment is set if the job names an environment, as a deployment does.
	HasEnvironment bool `json:"has_environment,omitempty"`

	tolerated bool // by continue-on-error
	lines     jobLines
}

// Predict returns the forecast for a GitHub Actions workflow on the default runners.
func Predict(src []byte, opt spec.Options, ignored ...string) *Forecast {
	result, _ := Runners{}.Predict(src, opt, ignored...)
	return result
}

// Predict returns the forecast for a GitHub Actions workflow, and its problems on these runners, except for CodeUnread.
// With CodeImage among the ignored codes, it assumes that the runner's image has what the jobs need.
func (r Runners) Predict(src []byte, opt spec.Options, ignored ...string) (*Forecast, spec.Problems) {
	result := &Forecast{File: opt.File, Jobs: []JobForecast{}}
	problems := spec.ReadDocument(src, opt.File, func(d *spec.Document, root *yaml.Node) {
		c := newCompiler(d, FromIncludes(opt.Include, nil))
		c.skipUnread = true
		c.runners = r
		c.compile(opt.File, root)
		if !c.Failed() {
			result.compiled = c
			(&forecaster{compiled: c, Forecast: result, anyImage: slices.Contains(ignored, CodeImage)}).workflow()
		}
	})
	invalid := problems.Errors()
	if len(invalid) > 0 {
		result.Error = invalid[0].Msg
	}
	return result, problems
}

type forecaster struct {
	*Forecast
	compiled *compiler
	anyImage bool
	// undeployed skips the jobs that have an environment.
	undeployed bool
	visits     int // of combinations
}

func (p *forecaster) workflow() {
	w := p.compiled.w
	known := linuxFacts()
	known.events = startingEvents(w)
	callable := p.compiled.files[0].callable
	p.Reusable = callable && len(known.events) == 0
	for _, file := range w.Actions.Files[1:] {
		p.Calls = append(p.Calls, file.Path)
	}
	if len(known.events) == 0 && !callable {
		for i := range w.Actions.Files[0].Jobs {
			job := &w.Actions.Files[0].Jobs[i]
			p.add(JobForecast{Job: job.ID, Verdict: Skipped, Reason: "none of the workflow's events starts a run", lines: p.compiled.lines[job]})
		}
		return
	}
	p.file(&w.Actions.Files[0], "", known)
	runs := slices.ContainsFunc(p.Jobs, func(j JobForecast) bool { return j.Verdict == Runs || j.tolerated })
	blocked := slices.ContainsFunc(p.Jobs, func(j JobForecast) bool {
		return slices.Contains([]Verdict{Fails, HeldBack, Unknown}, j.Verdict) && !j.tolerated
	})
	p.CanPass = runs && !blocked
	p.OnPush = w.On != nil && (w.On.Push != nil || w.On.PullRequest != nil)
}

func startingEvents(w *ci.Workflow) (events []string) {
	on := cmp.Or(w.On, &ci.Triggers{})
	for event, starts := range map[string]bool{
		eventPush: on.Push != nil || on.Tag != nil, eventPullRequest: on.PullRequest != nil, eventSchedule: len(on.Schedules) > 0,
		eventDispatch: w.Dispatch, eventRelease: len(w.Actions.ReleaseTypes) > 0, eventMergeGroup: w.Actions.MergeGroup != nil,
	} {
		if starts {
			events = append(events, event)
		}
	}
	return events
}

// add counts one combination, and returns what it means for the jobs that need it.
func (p *forecaster) add(job JobForecast) outcome {
	i := slices.IndexFunc(p.Jobs, func(j JobForecast) bool {
		return j.Job == job.Job && j.Verdict == job.Verdict && j.tolerated == job.tolerated
	})
	if i < 0 {
		i = len(p.Jobs)
		p.Jobs = append(p.Jobs, job)
	}
	p.Jobs[i].Combinations++
	if p.Jobs[i].Reason == "" {
		p.Jobs[i].Reason = job.Reason
		p.Jobs[i].Hint = job.Hint
	}
	switch {
	case job.Verdict == Fails && !job.tolerated:
		return outcome{failed: job.Job}
	case job.Verdict == Unsupported:
		return outcome{unsupported: job.Job}
	case job.Verdict == Skipped:
		return outcome{skipped: job.Job}
	}
	return outcome{}
}

// file predicts each job after those that it needs, and sums them up.
func (p *forecaster) file(file *ci.ActionsFile, prefix string, known facts) (all outcome) {
	done := map[string]outcome{} // of a job with its ancestors
	var visit func(job *ci.ActionsJob) outcome
	visit = func(job *ci.ActionsJob) outcome {
		before, visited := done[job.ID]
		if visited {
			return before
		}
		for _, id := range job.Needs {
			before = before.and(visit(findJob(file, id)))
		}
		done[job.ID] = before.and(p.job(file, job, prefix+job.ID, known, before))
		return done[job.ID]
	}
	for i := range file.Jobs {
		all = all.and(visit(&file.Jobs[i]))
	}
	all.skipped = "" // a reusable workflow may skip some of its jobs
	return all
}

var (
	// runsTests matches the body of a job that may run tests, which lint never suggests leaving out.
	runsTests = lazyregexp.New(`(?i)"(run|uses|command|args|arguments)":"(\\.|[^"\\])*(\b|\\n|_)` +
		`((py|c|unit|vi|nex)?tests?|gotestsum|tox|nox|rspec|rake|phpunit|pest|jest|mocha|make (check|ci)|mvnw?|gradlew?)\b`)
	// checksNeeds matches the body of a job that fails unless the jobs before it have passed.
	checksNeeds = lazyregexp.New(`(?i)alls-green|(needs\.[\w*-]+\.result|tojson\(needs\)).*(exit 1|"success|--exit-status)|jq (-e|--exit-status).*tojson\(needs\)`)
)

func (p *forecaster) job(file *ci.ActionsFile, job *ci.ActionsJob, name string, known facts, before outcome) (all outcome) {
	if p.visits > 2*spec.MaxSteps {
		return p.add(JobForecast{Job: name, Verdict: Unknown, Reason: errTooManyJobs.Error()})
	}
	stopped := stoppedBy(job, known, before)
	if p.undeployed && job.Environment != "" {
		stopped = JobForecast{Verdict: Skipped}
	}
	for _, combination := range known.combinations(job) {
		p.visits++
		var own JobForecast
		switch {
		case stopped.Verdict == Skipped:
		case job.Calls == 0:
			own = p.onRunner(file, job, combination)
		case stopped.Verdict == "":
			called := &p.compiled.w.Actions.Files[job.Calls]
			all = all.and(p.file(called, name+"/", combination.inCalled(job, called)))
			continue
		}
		// A job's own obstacle comes first, because it stays when the jobs before it are repaired.
		ownObstacle := own.Verdict == Unsupported || own.Verdict == Fails
		if stopped.Verdict != "" && (!ownObstacle || own.tolerated) {
			own = stopped
		}
		own.Job = name
		own.HasEnvironment = job.Environment != ""
		own.lines = p.compiled.lines[job]
		all = all.and(p.add(own))
	}
	return all
}

// stoppedBy returns the verdict that a job's condition and needs give it, or the zero value. It follows Evaluator.condition.
func stoppedBy(job *ci.ActionsJob, known facts, before outcome) JobForecast {
	switch {
	case known.predict(job.If, nil) == actionsexpr.Never:
		return JobForecast{Verdict: Skipped, Reason: "its condition is false for every event that starts a run"}
	case before.skipped != "" && max(known.predict(job.If, afterSkip), known.predict(job.If, afterFailure)) == actionsexpr.Never:
		return JobForecast{Verdict: Skipped, Reason: "it needs " + before.skipped + ", which is skipped"}
	case before.failed != "" && known.predict(job.If, afterFailure) == actionsexpr.Never:
		return JobForecast{Verdict: HeldBack, Reason: "it needs " + before.failed + ", which fails"}
	case before.unsupported != "" && (known.predict(job.If, afterSuccess) != actionsexpr.Never || readsNeeds(job.If)):
		return JobForecast{Verdict: HeldBack, Reason: "it needs " + before.unsupported + ", which needs another system"}
	case before.failed != "" && checksNeeds.MatchString(job.Body):
		return JobForecast{Verdict: HeldBack, Reason: "it checks the result of " + before.failed + ", which fails"}
	}
	return JobForecast{}
}

// onRunner predicts a combination that has started.
func (p *forecaster) onRunner(file *ci.ActionsFile, job *ci.ActionsJob, known facts) JobForecast {
	if job.RunsOn == "" {
		return JobForecast{Verdict: Unknown, Reason: "it calls a workflow of another repository, which only the server reads"}
	}
	var written any
	_ = json.Unmarshal([]byte(job.RunsOn), &written) // the compiler has encoded it
	labels, err := runsOn(job, newScope(known.contexts))
	placed := err == nil && known.decidesValue(written)
	runner, unsupported := MatchRunner(p.compiled.runners.Configured, labels)
	if placed && unsupported != "" {
		return JobForecast{Verdict: Unsupported, Reason: unsupported}
	}
	if placed && runner == nil {
		return JobForecast{Verdict: Fails, Reason: "an administrator must add a runner for " + brief(strings.Join(labels, ", "))}
	}
	if !placed {
		labels = nil
	}
	result := p.atObstacles(file, job, known, p.compiled.runners.imageFor(labels))
	if !placed && result.Verdict == Runs {
		return JobForecast{Verdict: Unknown, Reason: "only a run computes its runs-on"}
	}
	return result
}

// atObstacles finds the first obstacle that a combination reaches, or else the first that it may reach.
func (p *forecaster) atObstacles(file *ci.ActionsFile, job *ci.ActionsJob, known facts, image imageKind) JobForecast {
	tolerates := func(template string) actionsexpr.Truth {
		return known.predict(actionsexpr.Unwrap(cmp.Or(template, "false")), nil)
	}
	result := JobForecast{Verdict: Runs}
	for _, o := range p.compiled.obstacles[job] {
		fails := min(known.predict(o.condition, afterSuccess), actionsexpr.Always-tolerates(o.continueOnError))
		removed := o.ofImage && (o.silenced || p.anyImage)
		if fails == actionsexpr.Never || removed || !o.appliesTo(image) {
			continue
		}
		reason := fmt.Sprintf("%s (%s:%d)", o.message, path.Base(file.Path), o.line)
		if fails == actionsexpr.Maybe || o.uncertain {
			if result.Reason == "" {
				result.Reason = "a step may fail: " + reason
				result.Hint = o.hint
			}
			continue
		}
		result = JobForecast{Verdict: Fails, Reason: reason, Hint: o.hint, tolerated: tolerates(job.ContinueOnError) == actionsexpr.Always}
		if result.tolerated {
			result.Reason += "; continue-on-error lets the run pass"
		} else if o.needsGitHub && !runsTests.MatchString(job.Body) {
			result.LeaveOut = path.Base(file.Path) + ":" + job.ID
		}
		break
	}
	return result
}
