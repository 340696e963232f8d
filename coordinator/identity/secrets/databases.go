package secrets

import (
	"context"
	"crypto/rand"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// addDatabasePasswords adds a companion's own password, or the passwords and URLs of an owner's databases.
func (v *Vault) addDatabasePasswords(ctx context.Context, view *state.View, d *service.Deployment, c *ci.Credentials) error {
	databases := d.Config.Databases
	if d.Config.Runs != "" {
		databases = []service.Database{{Name: d.Key.Resource(), Type: d.Config.Runs}}
	}
	for _, db := range databases {
		row := state.DataOf(view).Database(d.Key.Owner().Companion(db.Name))
		if row == nil && d.Number == 0 { // a restore without a deployment; the first start sets the real password
			c.Secrets[service.PasswordSecret(db.Name)] = []byte(rand.Text())
			continue
		}
		if row == nil || row.Tenant != d.Tenant {
			return ci.Errorf(ci.Unavailable, "resource %s has not been created yet", db.Name)
		}
		sealed := row.Password
		restartsWithNext := row.Rotation != "" && row.Rotation == d.ID
		triesNext := row.LiveRotation != "" && d.Key == row.Key
		if restartsWithNext || triesNext {
			sealed = row.NextPassword
		}
		password, err := v.Open(ctx, row.Tenant, row.PasswordPurpose(), sealed)
		if err != nil {
			return undecryptable(err)
		}
		c.Secrets[service.PasswordSecret(db.Name)], c.Secrets[service.URLSecret(db.Name)] = password, []byte(db.URL(string(password)))
	}
	return nil
}
