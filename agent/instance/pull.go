package instance

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/internal/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// registryOutage is how long a pull waits for the cluster's registry.
const registryOutage = 2 * time.Minute

// pull puts an assignment's image on the host. The cluster's own registry is unavailable during
// an election or a restart of the bucket, which must not fail a deployment.
func (m *Manager) pull(ctx context.Context, a *service.Assignment, logins []ci.RegistryLogin) (Image, error) {
	_, _, inCluster := ci.ClusterImage(a.Image)
	deadline := time.Now().Add(registryOutage)
	delays := newBackoff(5 * time.Second)
	for {
		image, err := m.cfg.Pull(ctx, a, logins)
		if err == nil || !inCluster || time.Now().After(deadline) {
			return image, err
		}
		kind := ci.KindOf(err)
		outage := kind == ci.Unavailable || kind == ci.Internal
		if !outage || !retry.Pause(ctx, delays.Next()) {
			return image, err
		}
	}
}
