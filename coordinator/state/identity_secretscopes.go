package state

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// LinkOf returns the link from which the server read a run's workflow, or nil.
func LinkOf(v *View, r *ci.Run) *ci.Repo {
	if r.Trigger == nil {
		return nil
	}
	return v.Repo(r.Trigger.Repo)
}

// StepSecret returns the ID of the secret that a name means to an attempt of a run. In a promotion's
// run, a secret of the environment comes first. A secret of the run's link hides a tenant-wide one.
func (v *View) StepSecret(r *ci.Run, name string, at ci.ClusterTime) ci.SecretID {
	id := ci.SecretID{Tenant: r.Tenant, Kind: ci.EnvironmentSecret(r.Environment), Name: name}
	if r.Promotion() == nil || v.SecretAt(id, at) == nil {
		id.Kind = ci.LinkSecret(LinkOf(v, r.ForReading()).Key())
	}
	if v.SecretAt(id, at) == nil {
		id.Kind = ci.SecretValue
	}
	return id
}

// RunSecret is View.SecretAt for an attempt of a run. A try has only the secrets that its user has named, and those
// that the user has supplied hide the tenant's.
func RunSecret(v *View, r *ci.Run, id ci.SecretID, at ci.ClusterTime) *ci.Secret {
	if r.Try == nil {
		return v.SecretAt(id, at)
	}
	named := r.Try.Secret(id.Name)
	switch {
	case named == nil:
		return nil
	case named.Value != nil && id.Kind == ci.SecretValue:
		id.Name = named.Name
		return &ci.Secret{ID: id, Value: *named.Value, SetAt: r.CreatedAt}
	}
	return v.SecretAt(id, at)
}

// SecretKinds returns where a deployment of a release looks for a secret, in order.
func SecretKinds(v *View, r *service.Release, environment string) []ci.SecretKind {
	link := cmp.Or(r.Link, v.Repo(r.Repo).Key())
	return []ci.SecretKind{ci.EnvironmentSecret(environment), ci.LinkSecret(link), ci.SecretValue}
}

// LinkSecrets returns the current versions of a tenant's secrets that are limited to a link. They outlast an unlinking.
func LinkSecrets(v *View, tenant ci.TenantID) (list []*ci.Secret) {
	v.t.secretVersions.ascend(secretKey{ID: ci.SecretID{Tenant: tenant, Kind: ci.LinkSecret("")}}, func(k secretKey, s *ci.Secret) bool {
		_, scoped := k.ID.Kind.Link()
		if !scoped || k.ID.Tenant != tenant {
			return false
		}
		if s.Retired == 0 {
			list = append(list, s)
		}
		return true
	})
	return list
}

func (v *View) inSomeLink(tenant ci.TenantID, name string) bool {
	return slices.ContainsFunc(LinkSecrets(v, tenant), func(s *ci.Secret) bool { return s.ID.Name == name })
}
