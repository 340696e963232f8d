package submit

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/expr"
)

const maxGroup = 512 // bytes

// group renders the concurrency group of a run; it is empty for a workflow without one.
func group(run ci.Run, w *ci.Workflow) (string, error) {
	if w.Concurrency == nil {
		return "", nil
	}
	run.Workflow, run.State = w, ci.RunQueued
	name, err := expr.Interpolate(w.Concurrency.Group, expr.ForRun(&run, ""))
	switch {
	case err != nil:
		return "", ci.FieldErrorf(ci.Invalid, "workflow_yaml", "cannot start %s: concurrency group: %w", w.Name, err)
	case name == "" || len(name) > maxGroup || strings.ContainsFunc(name, unicode.IsControl):
		return "", ci.FieldErrorf(ci.Invalid, "workflow_yaml",
			"cannot start %s: its concurrency group is %q, and must be one line of 1 to %d bytes", w.Name, ci.Cut(name, 80), maxGroup)
	case run.Trust == ci.TrustUntrusted && run.Trigger != nil:
		// A fork chooses its group freely, and must not cancel or delay other runs.
		return fmt.Sprintf("%s (fork %s#%d)", name, run.Trigger.Repo, run.Trigger.PullRequest), nil
	default:
		return name, nil
	}
}
