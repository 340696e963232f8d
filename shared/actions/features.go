package actions

import (
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The stored values of ci.ActionsStep.Features. An older runner would ignore this syntax, or fail at it.
const (
	// FeatureRunActions is $/PATH in a file of the run's own repository. The job may download that repository's commit.
	FeatureRunActions    = "run_actions"
	featureCalledActions = "called_actions" // $/PATH in a file of another repository
	featureBackground    = "background"
	featureIdentity      = "workflow_identity"
)

// SelfPrefix starts a path in the repository of the file that contains it, at that file's commit.
const SelfPrefix = "$/"

// SelfPath returns the PATH of $/PATH, and whether it stays in the repository and has no ref.
func SelfPath(uses string) (dir string, ok bool) {
	dir = path.Clean(strings.TrimLeft(strings.TrimPrefix(uses, SelfPrefix), "/"))
	return dir, fs.ValidPath(dir) && !strings.Contains(path.Base(dir), "@")
}

func addFeature(job *ci.ActionsJob, feature string) {
	if !slices.Contains(job.Features, feature) {
		job.Features = append(job.Features, feature)
	}
}

func readsIdentity(ref actionsexpr.Reference) bool {
	return ref.Context == "job" && strings.HasPrefix(ref.Member, "WORKFLOW_")
}
