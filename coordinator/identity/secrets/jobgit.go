package secrets

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// JobGit returns the credentials that a native checkout with submodules would get for an attempt, most
// specific first. The coordinator uses them in the name of a GitHub Actions job, which never sees them.
func (l *Releaser) JobGit(ctx context.Context, v *state.View, r *ci.Run, at *ci.Attempt) ([]ci.GitCredential, error) {
	return l.git(ctx, v, r, &ci.Step{Checkout: ci.Checkout{Submodules: true}}, at)
}
