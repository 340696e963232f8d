package merge

import (
	"context"
	"fmt"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// maxExplanation leaves room in a comment for the state and the conditions.
const maxExplanation = forge.MaxTextSize - 16<<10

// explanation is the rendered result of a run. It is kept so that each poll does not read the logs again.
type explanation struct {
	run      ci.RunID
	markdown string
}

// failedRun returns the run for which a pull request's test has failed. The others were canceled because of it.
func failedRun(p *policy.Pull) (policy.TestRun, bool) {
	var why string
	switch {
	case p.Failed():
		why = p.Message
	case p.State.Active():
		why = p.Test.Failure
	}
	for _, t := range p.Test.Runs {
		if t.Run != "" && strings.Contains(why, string(t.Run)) {
			return t, true
		}
	}
	return policy.TestRun{}, false
}

func (w *pull) runURL(id ci.RunID) string { return w.cfg.Links.URL() + "/runs/" + string(id) }

// explainFailure returns the steps, the link and the excerpts of the run that has failed in the queue, or "".
func (w *pull) explainFailure(ctx context.Context, p *policy.Pull) string {
	t, failed := failedRun(p)
	if !failed {
		w.shown.failure = explanation{}
		return ""
	}
	if w.shown.failure.run == t.Run {
		return w.shown.failure.markdown
	}
	markdown, complete := "", true
	if w.cfg.Explain != nil {
		markdown, complete = w.cfg.Explain(ctx, t.Tenant, t.Run)
	}
	if markdown == "" || len(markdown) > maxExplanation {
		markdown = fmt.Sprintf("See [run %s](<%s>).", t.Run, w.runURL(t.Run))
	}
	if complete {
		w.shown.failure = explanation{t.Run, markdown}
	}
	return markdown
}
