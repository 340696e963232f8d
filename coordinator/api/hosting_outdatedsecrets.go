package api

import (
	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// renderOutdatedSecrets lists the secrets of which a service runs an older version: all, or only one.
func renderOutdatedSecrets(v *state.View, s *service.Service, only *ci.Secret) (list []*pb.OutdatedSecret) {
	if s.Removing {
		return nil
	}
	current := v.Deployment(s.Key, s.Current)
	for _, secret := range pipeline.OutdatedSecrets(v, current) {
		if only != nil && secret.Current.ID != only.ID {
			continue
		}
		m := &pb.OutdatedSecret{
			Name: secret.Current.ID.Name, Service: s.Key.Service, Environment: s.Key.Environment, Sandbox: s.Key.Sandbox,
			Version: int32(secret.Current.Version), Revoked: state.IsRevoked(v, current, secret.Deployed),
		}
		if secret.Deployed.ID == secret.Current.ID {
			m.DeployedVersion = int32(secret.Deployed.Version)
		}
		list = append(list, m)
	}
	return list
}

// addOutdated adds to a secret's message the services that run an older version of it.
func addOutdated(v *state.View, secret *ci.Secret, m *pb.Secret) {
	for _, s := range v.ServicesOf(secret.ID.Tenant) {
		d := v.Deployment(s.Key, s.Current)
		if d != nil && pins(d, secret.ID.Name) {
			m.Outdated = append(m.Outdated, renderOutdatedSecrets(v, s, secret)...)
		}
	}
}

func pins(d *service.Deployment, name string) bool {
	for _, pinned := range d.Secrets {
		if pinned.ID.Name == name {
			return true
		}
	}
	return false
}
