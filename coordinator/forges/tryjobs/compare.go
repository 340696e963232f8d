package tryjobs

import (
	"encoding/json"
	"maps"
	"regexp"

	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// Compare compares the drafts of a workflow's runs for the two events. readFile returns a file of the work tree, or nil.
func Compare(pull, push *ci.Run, readFile func(name string) []byte) Comparison {
	if pull.Workflow.Actions != nil {
		return Comparison{Pull: actions.MayRun(pull), Push: actions.MayRun(push), Differs: actions.DifferingJobs(pull, push, readFile)}
	}
	c := Comparison{Pull: nativeMayRun(pull), Push: nativeMayRun(push), Differs: Set{}}
	allDiffer := pull.Environment != push.Environment || !maps.Equal(pull.Params, push.Params) || readsEvent(pull.Workflow.Env)
	for i := range pull.Workflow.Steps {
		s := pull.Workflow.Steps[i]
		_, pullMaySkip := expr.Predict(pull, &s)
		_, pushMaySkip := expr.Predict(push, &s)
		if !pullMaySkip && !pushMaySkip {
			s.If = ""
		}
		c.Differs[s.ID] = (c.Pull[s.ID] || c.Push[s.ID]) && (allDiffer || readsEvent(s))
	}
	return c
}

// nativeMayRun includes the steps that the try leaves out as untried, because its result must name them.
func nativeMayRun(r *ci.Run) Set {
	may := Set{}
	for i := range r.Workflow.Steps {
		may[r.Workflow.Steps[i].ID] = submit.MayRun(r, &r.Workflow.Steps[i])
	}
	for _, id := range r.Try.Untried {
		may[id] = true
	}
	return may
}

// eventReference matches what tells a native step the event. Uploaded steps may read it too.
var eventReference = regexp.MustCompile(`\b(run\.event|ref\.full|pr\.(number|base)|(run|ref|pr)\[|SLIPWAY_(EVENT|PR|BASE_BRANCH|REF)\b|step upload)`)

func readsEvent(definition any) bool {
	text, err := json.Marshal(definition)
	return err != nil || eventReference.Match(text)
}
