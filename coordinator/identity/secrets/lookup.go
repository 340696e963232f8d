package secrets

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// RegistryLogins returns the logins that an attempt of a step would get now, for resolving its images.
func (l *Releaser) RegistryLogins(ctx context.Context, v *state.View, r *ci.Run, s *ci.Step, now ci.ClusterTime) ([]ci.RegistryLogin, error) {
	pullOnly := &ci.Step{RegistryAuth: s.RegistryAuth, Checkout: ci.Checkout{Disabled: true}}
	c, err := l.Release(ctx, v, r, pullOnly, &ci.Attempt{Trust: r.Trust, AssignedAt: now})
	if err != nil {
		return nil, err
	}
	return c.Registries, nil
}
