package state

import (
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// keepHosting replaces the hosting tables of a restored snapshot by the current
// ones. They describe running containers and stored data, which an older
// description would downgrade or abandon.
func (t *tables) keepHosting(from *tables) {
	t.services.scan(func(_ service.Key, s *service.Service) bool { t.hold(s, -1); return true })
	replaceRows(t.environments, from.environments)
	replaceRows(t.hosts, from.hosts)
	replaceRows(t.releases, from.releases)
	replaceRows(t.services, from.services)
	replaceRows(t.deployments, from.deployments)
	replaceRows(t.jobs, from.jobs)
	replaceRows(t.volumes, from.volumes)
	replaceRows(t.buckets, from.buckets)
	replaceRows(t.databases, from.databases)
	replaceRows(t.transfers, from.transfers)
	replaceRows(t.stacks, from.stacks)
	replaceRows(t.resourceTypes, from.resourceTypes)
	t.services.scan(func(_ service.Key, s *service.Service) bool { t.hold(s, 1); return true })

	keepRow := func(sealed ci.Sealed) { copyMissing(t.dataKeys, from.dataKeys, sealed.Key) }
	t.environments.scan(func(_ string, e *service.Environment) bool {
		if e.Certificate != nil {
			keepRow(e.Certificate.Key)
		}
		return true
	})
	t.releases.scan(func(_ string, r *service.Release) bool { copyMissing(t.tenants, from.tenants, r.Tenant); return true })
	t.hosts.scan(func(id ci.AgentID, _ *service.Host) bool { copyMissing(t.agents, from.agents, id); return true })
	t.deployments.scan(func(_ deploymentKey, d *service.Deployment) bool {
		for _, pinned := range d.Secrets {
			key := secretKey{pinned.ID, pinned.Version}
			_, restored := t.secretVersions.get(key)
			if s, ok := from.secretVersions.get(key); ok && !restored {
				retired := *s
				retired.Retired = 1 // keepSecrets or the snapshot decides which version is current
				t.secretVersions.put(key, &retired)
				keepRow(s.Value)
			}
		}
		return true
	})
}

func copyMissing[K, V any](to, from *table[K, V], k K) {
	if _, ok := to.get(k); ok {
		return
	}
	if v, ok := from.get(k); ok {
		to.put(k, v)
	}
}
