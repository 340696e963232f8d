package webhook

import (
	"context"
	"net/http"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/actions/runnerplan"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// hintJob makes the leader read a job that is meant for a served label. The end of a job needs no hint, because its runner exits.
func (h *Handler) hintJob(ctx context.Context, name string, event forge.Event) (status int, text string) {
	labels := slices.DeleteFunc(state.ServedLabels(h.cfg.Store.View()), func(l *ci.ServedLabel) bool { return l.Key.Forge != name })
	label, _ := runnerplan.Match(labels, event.Repo, event.Job.Labels)
	if label == nil || event.Job.State == forge.JobInactive {
		return http.StatusOK, "ignored: the job needs no runner of this fleet"
	}
	hint := &state.HintJob{Forge: name, Repo: event.Repo, Job: event.Job.ID}
	err := h.cfg.Proposer.ProposeAll(ctx, []state.Command{{Actor: ci.System, Op: hint}})[0]
	if err != nil {
		return http.StatusServiceUnavailable, "cannot store the delivery: " + err.Error()
	}
	return http.StatusAccepted, "accepted"
}
