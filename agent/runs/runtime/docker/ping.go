package docker

import (
	"context"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Answers is a cheap health check: it returns nil if the engine responds to a ping. It also
// reconnects after an engine upgrade, because the new version may reject the old client's requests.
func (r *Runtime) Answers(ctx context.Context) error {
	if err := r.checkAPIVersion(ctx); err != nil {
		return ci.Errorf(ci.Unavailable, "%w", err)
	}
	return nil
}
