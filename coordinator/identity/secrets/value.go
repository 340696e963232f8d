package secrets

import (
	"context"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Value returns the current value of a tenant's secret for a coordinator that acts on
// behalf of a run. A secret that is missing or withheld at that trust level is ci.NotFound.
func (v *Vault) Value(ctx context.Context, tenant ci.TenantID, name string, trust ci.Trust) ([]byte, error) {
	return v.LinkValue(ctx, tenant, "", name, trust)
}

// LinkValue is Value for a run of a link, whose own secret hides the tenant's.
func (v *Vault) LinkValue(ctx context.Context, tenant ci.TenantID, link ci.RepoID, name string, trust ci.Trust) ([]byte, error) {
	view := v.cfg.Store.View()
	s := view.Secret(ci.SecretID{Tenant: tenant, Kind: ci.LinkSecret(view.Repo(link).Key()), Name: name})
	if s == nil {
		s = view.Secret(ci.SecretID{Tenant: tenant, Kind: ci.SecretValue, Name: name})
	}
	switch {
	case s == nil:
		return nil, missing("tenant %s has no secret %s: add it with `slipway secret set %[2]s`", tenant, name)
	case !trust.MayRead(s):
		return nil, missing("%s is not available to a run with the trust level %s", s.ID, trust)
	}
	value, err := v.open(ctx, s)
	if err != nil {
		return nil, undecryptable(err)
	}
	return value, nil
}
