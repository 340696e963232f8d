package actions

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// NeedGitHub returns the jobs of a workflow that fail without a service of GitHub, as a link names them.
func NeedGitHub(src []byte, file string, read Reader) (jobs []string) {
	forecast := &Forecast{}
	// The parser reports the problems.
	_ = spec.ReadDocument(src, file, func(d *spec.Document, root *yaml.Node) {
		c := newCompiler(d, read)
		c.compile(file, root)
		if !c.Failed() {
			(&forecaster{compiled: c, Forecast: forecast, anyImage: true}).workflow()
		}
	})
	for _, job := range forecast.Jobs {
		if job.LeaveOut != "" && !slices.Contains(jobs, job.LeaveOut) {
			jobs = append(jobs, job.LeaveOut)
		}
	}
	return jobs
}

// OtherCombination is why a try skips a combination that its matrix excludes.
const OtherCombination = "--matrix selects other combinations"

// ForTry returns a workflow as a try runs it. Its jobs have ci.TryVariable, and those that do not deploy to their
// environment have none, so they pass no gate and get none of its secrets.
func ForTry(w *ci.Workflow) *ci.Workflow {
	out, compiled := *w, *w.Actions
	out.Actions, compiled.Files = &compiled, slices.Clone(compiled.Files)
	for i := range compiled.Files {
		file := &compiled.Files[i]
		file.Shared, file.Jobs = withTryVariable(file.Shared), slices.Clone(file.Jobs)
		for k := range file.Jobs {
			if file.Jobs[k].NoDeployment {
				file.Jobs[k].Environment = ""
			}
		}
	}
	return &out
}

func withTryVariable(shared string) string {
	keys := decodeObject(shared)
	env := object{ci.TryVariable: "true"}
	switch own := keys["env"].(type) {
	case object:
		maps.Copy(env, own)
	case string:
		env["${{ insert }}"] = own
	}
	keys["env"] = env
	return encode(keys)
}

// leftOutOfTry returns the decision of a run of `slipway try` to leave out a job whose condition gave d, or the zero value.
func (e *Evaluator) leftOutOfTry(l level, d Decision) Decision {
	try := e.run.Try
	skip := func(reason ci.Reason, why string) Decision {
		return Decision{State: ci.StepSkipped, Reason: reason, Message: why}
	}
	switch {
	case try == nil:
		return Decision{}
	case try.Excludes(matrixOf(l.path)):
		return skip(ci.ReasonNotSelected, OtherCombination)
	case slices.ContainsFunc(try.NeedGitHub, func(name string) bool { return namesJob(name, l.file.Path, l.job.ID) }):
		return skip(ci.ReasonExcluded, "it needs a service of GitHub")
	case l.job.Environment != "":
		return skip(ci.ReasonUntried, "it has an environment without `deployment: false`")
	case d.Reason == ci.ReasonDeployment:
		return skip(ci.ReasonUntried, "it needs a job that has an environment")
	}
	return Decision{}
}

// matrixOf returns the values of a step's combinations as text. A member of a mapping is named KEY.MEMBER.
func matrixOf(path frames) map[string]string {
	values := map[string]string{}
	var add func(prefix string, members object)
	add = func(prefix string, members object) {
		for key, value := range members {
			inner, isMapping := value.(object)
			if isMapping {
				add(prefix+key+".", inner)
			} else {
				values[prefix+key] = actionsexpr.Text(value)
			}
		}
	}
	for _, f := range path {
		add("", decodeObject(f.Matrix))
	}
	return values
}

// Outlook is what the jobs of a run do, as far as that is known before the first one starts.
type Outlook struct {
	// Steps is in the order of the workflow's steps.
	Steps []StepOutlook
	// DefaultRunner means that a job runs in the default image, because no runner has its labels.
	DefaultRunner bool
}

// StepOutlook is what becomes of one step.
type StepOutlook struct {
	ID string
	// Why says why it is skipped. It is empty if the step may start or fail.
	Why string
	// Untried means that it ends with ci.ReasonUntried.
	Untried        bool
	Matrix         map[string]string
	ComputesMatrix bool
}

// OutlookOf returns the outlook of a run that is bound but not yet created. It assumes that each job passes, without outputs.
func OutlookOf(r ci.Run) (o Outlook) {
	r.Steps = nil
	for i := range r.Workflow.Steps {
		def := &r.Workflow.Steps[i]
		s := &ci.StepRun{ID: def.ID, State: ci.StepPending}
		outlook := StepOutlook{ID: def.ID, Matrix: matrixOf(def.Actions.Path), ComputesMatrix: def.Actions.Expands}
		if slices.Contains(r.Skip, def.ID) {
			s.State, s.Reason, outlook.Why = ci.StepSkipped, ci.ReasonSkippedByUser, "it is not selected"
		}
		r.Steps, o.Steps = append(r.Steps, s), append(o.Steps, outlook)
	}
	e, mayRun := NewEvaluator(&r), MayRun(&r)
	for progress := true; progress; {
		progress = false
		for i, s := range r.Steps {
			if s.State.Terminal() {
				continue
			}
			d := e.Decide(i)
			if d.Wait {
				continue
			}
			progress = true
			s.State, s.Reason = cmp.Or(d.State, ci.StepPassed), d.Reason
			path := e.path(i)
			dependsOnOutputs := d.Reason == ci.ReasonIfFalse && len(path) == 1 && mayRun[path[0].Job]
			switch {
			case r.Try != nil && r.Try.Excludes(o.Steps[i].Matrix):
				o.Steps[i].Why = OtherCombination
			case d.Placement != nil:
				o.DefaultRunner = o.DefaultRunner || lacksRunner(r.Actions.Runners, d.Placement.Labels)
			case d.Grown != nil, dependsOnOutputs: // its labels are not known yet
				o.DefaultRunner = o.DefaultRunner || lacksRunner(r.Actions.Runners, []string{"ubuntu-latest"})
			case d.State == ci.StepSkipped:
				o.Steps[i].Why, o.Steps[i].Untried = ExplainSkip(d.Reason, d.Message), d.Reason == ci.ReasonUntried
			}
		}
	}
	return o
}

// ExplainSkip says why a step was skipped. After a false condition, its message is only that condition.
func ExplainSkip(reason ci.Reason, message string) string {
	isCondition := reason == ci.ReasonIfFalse && !strings.HasPrefix(message, "it needs ") && !strings.HasPrefix(message, "no changed file ")
	if isCondition {
		return "its condition is false: " + message
	}
	return cmp.Or(message, string(reason))
}

// lacksRunner reports whether the labels of a job that has a placement have got the default image.
func lacksRunner(runners []ci.ActionsRunner, labels []string) bool {
	last := ci.ActionsRunner{Labels: []string{"*"}}
	runner, _ := MatchRunner(append(slices.Clip(runners), last), labels)
	return runner != nil && runner.Image == ""
}
