package secrets

import (
	"bytes"
	"context"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// DeploymentCredentials decrypts the secret versions that a deployment has
// pinned. Secrets are keyed by their name.
func (v *Vault) DeploymentCredentials(ctx context.Context, view *state.View, d *service.Deployment) (*ci.Credentials, error) {
	return v.deploymentCredentials(ctx, view, d, false)
}

// TransferCredentials is DeploymentCredentials for a backup, restore or move. The image is usually
// on the host, so a role that cannot log in to its registry is no error.
func (v *Vault) TransferCredentials(ctx context.Context, view *state.View, d *service.Deployment) (*ci.Credentials, error) {
	return v.deploymentCredentials(ctx, view, d, true)
}

func (v *Vault) deploymentCredentials(ctx context.Context, view *state.View, d *service.Deployment, bestEffort bool) (*ci.Credentials, error) {
	c := &ci.Credentials{Secrets: map[string][]byte{}}
	var registries []*ci.Secret
	for _, pinned := range d.Secrets {
		s := view.PinnedSecret(pinned)
		if s == nil {
			return nil, missing("version %d of %s no longer exists; deploy again", pinned.Version, pinned.ID)
		}
		if s.ID.Kind == ci.SecretRegistry {
			registries = append(registries, s)
			continue
		}
		value, err := v.open(ctx, s)
		if err != nil {
			return nil, undecryptable(err)
		}
		if bytes.IndexByte(value, 0) >= 0 {
			return nil, missing("%s contains a zero byte, which a variable cannot hold", s.ID)
		}
		c.Secrets[s.ID.Name] = value
	}
	var err error
	c.Registries, err = v.registryLogins(ctx, registries, bestEffort)
	if err != nil {
		return nil, err
	}
	return c, v.addDatabasePasswords(ctx, view, d, c)
}
