package supervisor

import (
	"context"

	"github.com/slipway-ci/slipway/shared/ci"
)

// putArtifacts uploads a step's files. If a restart has lost the step's secrets, its reports
// are stored as they are, and coordinators hide them from viewers.
func (w *worker) putArtifacts(ctx context.Context, e *Entry, specs []ci.ArtifactSpec) ([]ci.Artifact, error) {
	var mask func(data []byte, isXML bool) ([]byte, bool)
	if w.secrets.hasValues(&e.Assignment.Step) && w.secrets.isKnown() {
		if masker, lost := w.secrets.current(); lost == nil {
			mask = masker.Report
		}
	}
	if e.Assignment.ProvidesInputs {
		w.sup.deps.Store.KeepCopies(w.path)
	}
	if e.Assignment.Step.Actions != nil {
		return w.sup.deps.Store.JobArtifacts(ctx, w.path, e.Workspace.Dir, specs, mask, w.log.Say)
	}
	return w.sup.deps.Store.Artifacts(ctx, w.path, e.Workspace.Dir, specs, mask, w.log.Say)
}
