package state

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

func (g Guard) coversCallers() bool {
	return slices.ContainsFunc(g.Policies, func(p *policy.Policy) bool { return p.Promote != nil && p.Promote.Callers })
}

// callee is a peer whose gates cover its callers. It need not be deployed yet.
type callee struct {
	key service.Key
	// allowed is set if its `allow` names the caller.
	allowed bool
}

// callees returns the peers that a deployment reaches and whose gates cover their callers.
func (v *View) callees(d *service.Deployment) (list []callee) {
	caller := &service.Route{Key: d.Key, Tenant: d.Tenant, Peers: d.Config.Peers, PeersFrom: d.Config.PeersFrom}
	for _, peer := range d.Config.Peers {
		key, url, _, _ := caller.Resolve(peer.Name)
		if url != "" || key == d.Key || v.Foreign(d, peer) {
			continue
		}
		tenant := cmp.Or(v.ServiceOwner(key.Service), peer.Tenant, d.Tenant)
		if !v.GuardOf(tenant, key).coversCallers() {
			continue
		}
		route := cmp.Or(v.Route(key), &service.Route{Key: key, Tenant: tenant})
		if !route.Allows(caller) {
			continue
		}
		route.Tenant = "" // leaves only the entries of `allow`
		list = append(list, callee{key, route.Allows(caller)})
	}
	return list
}

// GuardedPeers returns the services whose gates a deployment must pass because it calls them.
func GuardedPeers(v *View, d *service.Deployment) (keys []service.Key) {
	for _, c := range v.callees(d) {
		if !c.allowed && !slices.Contains(keys, c.key) {
			keys = append(keys, c.key)
		}
	}
	return keys
}

// admitCalls refuses a sandbox that calls such a service, because a pull request has passed no gate of that environment.
func (v *View) admitCalls(d *service.Deployment) error {
	for _, key := range GuardedPeers(v, d) {
		if key.Environment != d.Key.Environment {
			return ci.FieldErrorf(ci.Forbidden, "peers", "a policy covers the callers of %s; add %s to allow in its service file", key, d.Key.Service)
		}
	}
	return nil
}

// guardedReach says what a command beside a deployment would reach although no gate has judged the command, or returns "".
func (v *View) guardedReach(d *service.Deployment) string {
	own := v.GuardOf(d.Tenant, d.Key, &v.Release(d.Release).File)
	switch {
	case own.coversCallers():
		return "a policy covers its callers"
	case own.Any() && len(d.Config.Databases) > 0 && v.Level() >= originLevel:
		return "its databases are behind gates"
	}
	for _, c := range v.callees(d) {
		if own.Any() || !c.allowed {
			return "a policy covers the callers of its peer " + c.key.Service
		}
	}
	return ""
}
