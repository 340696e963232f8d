package secrets

import (
	"context"
	"encoding/json"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// RegistryRoles exchanges the role of a registry credential for a temporary login.
type RegistryRoles interface {
	RegistryLogin(ctx context.Context, tenant ci.TenantID, host, role string) (ci.RegistryLogin, error)
}

// encodeRegistryRole stores no password. It fails unless the role can log in now.
func (v *Vault) encodeRegistryRole(ctx context.Context, in ci.SecretInput) (target string, plaintext []byte, err error) {
	if in.Registry.Username != "" || in.Registry.Password != "" {
		return "", nil, ci.FieldErrorf(ci.Invalid, "registry_role", "a registry credential has either a role, or a user name and a password")
	}
	err = service.CheckRole("registry_role", in.RegistryRole)
	if err != nil {
		return "", nil, err
	}
	target, err = registryName(in.Registry.Registry)
	if err != nil {
		return "", nil, err
	}
	_, err = v.roleLogin(ctx, in.Tenant, target, in.RegistryRole)
	if err != nil {
		// The caller's own credentials are not at fault, whatever AWS says about the coordinator's.
		return "", nil, ci.FieldErrorf(ci.Invalid, "registry_role", "%v", err)
	}
	plaintext, err = json.Marshal(ci.RegistryLogin{Registry: target})
	return target, plaintext, err
}

func (v *Vault) roleLogin(ctx context.Context, tenant ci.TenantID, host, role string) (ci.RegistryLogin, error) {
	if v.cfg.RegistryRoles == nil {
		return ci.RegistryLogin{}, ci.Errorf(ci.Unsupported, "this coordinator cannot assume IAM roles")
	}
	return v.cfg.RegistryRoles.RegistryLogin(ctx, tenant, host, role)
}

// registryLogins returns the logins of registry credentials. With bestEffort, it omits those
// whose role cannot log in, for callers that probably have nothing to pull.
func (v *Vault) registryLogins(ctx context.Context, credentials []*ci.Secret, bestEffort bool) ([]ci.RegistryLogin, error) {
	var logins []ci.RegistryLogin
	for _, s := range credentials {
		login, err := v.registryLogin(ctx, s)
		switch {
		case err == nil:
			logins = append(logins, login)
		case s.Role == "" || !bestEffort:
			return nil, undecryptable(err)
		}
	}
	return logins, nil
}

func (v *Vault) registryLogin(ctx context.Context, s *ci.Secret) (ci.RegistryLogin, error) {
	if s.Role == "" {
		return openJSON[ci.RegistryLogin](ctx, v, s)
	}
	login, err := v.roleLogin(ctx, s.ID.Tenant, s.Target, s.Role)
	if err != nil {
		return login, ci.Errorf(ci.KindOf(err), "%s: %v", s.ID, err)
	}
	return login, nil
}
