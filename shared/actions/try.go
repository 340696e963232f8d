package actions

import (
	"cmp"
	"slices"

	"go.yaml.in/yaml/v4"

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

// leftOutOfTry says why a run of `slipway try` leaves out a job whose condition gave d, or returns "".
func (e *Evaluator) leftOutOfTry(l level, d Decision) string {
	try := e.run.Try
	switch {
	case try == nil:
		return ""
	case l.job.Environment != "":
		return "it has an environment, so it may deploy"
	case d.Reason == ci.ReasonDeployment:
		return "it needs a job that has an environment"
	case slices.ContainsFunc(try.NeedGitHub, func(name string) bool { return namesJob(name, l.file.Path, l.job.ID) }):
		return "it needs a service of GitHub"
	}
	return ""
}

// Outlook is what the jobs of a run do, as far as that is known before the first one starts.
type Outlook struct {
	// Idle says why no job does anything. It is empty if one starts or fails.
	Idle string
	// DefaultRunner means that a job runs in the default image, because no runner has its labels.
	DefaultRunner bool
}

// OutlookOf returns the outlook of a run that is bound but not yet created. It assumes that each job passes, without outputs.
func OutlookOf(r ci.Run) (o Outlook) {
	r.Steps = nil
	for i := range r.Workflow.Steps {
		r.Steps = append(r.Steps, &ci.StepRun{ID: r.Workflow.Steps[i].ID, State: ci.StepPending})
	}
	e := NewEvaluator(&r)
	active := false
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
			active = active || d.State != ci.StepSkipped
			switch {
			case d.Placement != nil:
				o.DefaultRunner = o.DefaultRunner || lacksRunner(r.Actions.Runners, d.Placement.Labels)
			case d.Grown != nil: // its combinations are not known yet
				o.DefaultRunner = o.DefaultRunner || lacksRunner(r.Actions.Runners, []string{"ubuntu-latest"})
			case d.Reason == ci.ReasonIfFalse:
				o.Idle = cmp.Or(o.Idle, "the condition of job "+s.ID+" is false")
			case d.State == ci.StepSkipped:
				o.Idle = cmp.Or(o.Idle, "job "+s.ID+" is left out: "+d.Message)
			}
		}
	}
	if active {
		o.Idle = ""
	}
	return o
}

// lacksRunner reports whether the labels of a job that has a placement have got the default image.
func lacksRunner(runners []ci.ActionsRunner, labels []string) bool {
	last := ci.ActionsRunner{Labels: []string{"*"}}
	runner, _ := MatchRunner(append(slices.Clip(runners), last), labels)
	return runner != nil && runner.Image == ""
}
