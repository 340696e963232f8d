package supervisor

import (
	"context"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// MaskingStore is a Store that can mask test reports and annotations as it uploads them.
type MaskingStore interface {
	MaskedArtifacts(
		ctx context.Context, at logpath.Path, workspace string, specs []ci.ArtifactSpec,
		mask func(data []byte, isXML bool) ([]byte, bool), warn func(format string, args ...any),
	) ([]ci.Artifact, error)
}

// putArtifacts uploads a step's files. If a restart has lost the step's secrets, its reports
// are stored as they are, and coordinators hide them from viewers.
func (w *worker) putArtifacts(ctx context.Context, e *Entry, specs []ci.ArtifactSpec) ([]ci.Artifact, error) {
	var mask func(data []byte, isXML bool) ([]byte, bool)
	if (e.Assignment.Step.ReceivesSecrets() || w.secrets.hasAdded()) && w.secrets.isKnown() {
		if masker, lost := w.secrets.current(); lost == nil {
			mask = masker.Report
		}
	}
	if store := w.sup.ext.jobStore; store != nil && e.Assignment.Step.Actions != nil {
		return store.JobArtifacts(ctx, w.path, e.Workspace.Dir, specs, mask, w.log.Say)
	}
	if store := w.sup.ext.maskingStore; store != nil && mask != nil {
		return store.MaskedArtifacts(ctx, w.path, e.Workspace.Dir, specs, mask, w.log.Say)
	}
	return w.sup.deps.Store.Artifacts(ctx, w.path, e.Workspace.Dir, specs, w.log.Say)
}
