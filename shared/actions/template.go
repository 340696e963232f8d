package actions

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
)

func hasExpression(text string) bool { return strings.Contains(text, "${{") }

// references returns what the valid expressions of a template read.
func references(template string) (all []actionsexpr.Reference) {
	segments, _ := actionsexpr.Split(template)
	for _, s := range segments {
		if !s.IsExpr {
			continue
		}
		e, err := actionsexpr.Parse(s.Text)
		if err == nil {
			all = append(all, e.References()...)
		}
	}
	return all
}

// available returns the contexts, and the functions beyond the common ones, that GitHub allows in a key.
func available(key string) (contexts, functions []string) {
	const status = "always cancelled failure success"
	var more, special string
	switch key {
	case "concurrency", "on.workflow_call.inputs.<inputs_id>.default":
	case "env":
		more = "secrets"
	case "on.workflow_call.outputs.<output_id>.value":
		more = "jobs"
	case "jobs.<job_id>.if":
		more, special = "needs", status
	case "jobs.<job_id>.strategy":
		more = "needs"
	case "jobs.<job_id>.env", "jobs.<job_id>.secrets.<secrets_id>":
		more = "matrix needs secrets strategy"
	case "jobs.<job_id>.defaults.run":
		more = "env matrix needs strategy"
	case "jobs.<job_id>.steps.if":
		more, special = "env job matrix needs runner steps strategy", status+" hashfiles"
	case inJob:
		more, special = "env job matrix needs runner secrets steps strategy", "hashfiles"
	default: // the other keys of a job
		more = "matrix needs strategy"
	}
	return slices.Sorted(strings.FieldsSeq("github inputs vars " + more)), strings.Fields(special)
}
