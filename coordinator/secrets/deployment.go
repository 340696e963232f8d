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
	c := &ci.Credentials{Secrets: map[string][]byte{}}
	for _, pinned := range d.Secrets {
		s := view.PinnedSecret(pinned)
		if s == nil {
			return nil, missing("version %d of %s no longer exists; deploy again", pinned.Version, pinned.ID)
		}
		if s.ID.Kind == ci.SecretRegistry {
			login, err := openJSON[ci.RegistryLogin](ctx, v, s)
			if err != nil {
				return nil, undecryptable(err)
			}
			c.Registries = append(c.Registries, login)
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
	return c, v.addDatabasePasswords(ctx, view, d, c)
}
