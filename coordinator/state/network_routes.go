package state

import (
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// Route returns the route of a service, or nil. During a rollout it has the
// names, peers and callers of both deployments.
func (v *View) Route(k service.Key) *service.Route {
	s, env := v.Service(k), v.Environment(k.Environment)
	if s == nil || env == nil {
		return nil
	}
	r := &service.Route{Key: k, Tenant: s.Tenant}
	active := v.activeDeployments(s)
	if last := v.Deployment(k, s.Last); len(active) == 0 && last != nil {
		active = append(active, last) // a failed instance that is kept still needs its peers
	}
	for i, d := range active {
		c := &d.Config
		if i == 0 {
			r.Protocol, r.Port, r.PublicPort, r.PeersFrom = c.Protocol, c.Port, c.PublicPort, c.PeersFrom
		}
		r.AccessLog = r.AccessLog || c.AccessLog
		for _, entry := range c.Allow {
			if caller := service.ParseCaller(entry); !v.Foreign(d, caller) {
				caller.Tenant = ""
				r.Allow = append(r.Allow, caller.Qualified())
			}
		}
	}
	HTTPSOf(v).addNames(r, s, active)
	r.Peers = v.peersOf(s, active)
	if r.PublicPort != 0 && !v.getsClaim(s, portClaim(r.PublicPort)) {
		r.PublicPort = 0
	}
	r.Hosts, r.Allow = slices.Compact(slices.Sorted(slices.Values(r.Hosts))), slices.Compact(slices.Sorted(slices.Values(r.Allow)))
	access := v.CloudAccess(k)
	r.CloudAccess = access.Digest()
	v.addBackends(r, s)
	GraphOf(v).addChanges(r)
	return r
}

// getsClaim reports whether a host name or public port leads to a service.
func (v *View) getsClaim(s *service.Service, claim string) bool {
	return holdsClaim(s, claim) && v.checkClaim(s.Key, s.Tenant, claim) == nil
}

// peersOf returns the peers of the active deployments and of those whose
// instances are still running. For a name in several, the first definition counts.
func (v *View) peersOf(s *service.Service, active []*service.Deployment) (peers []service.Peer) {
	deployments := slices.Clone(active)
	for i := range s.Instances {
		if d := v.Deployment(s.Key, s.Instances[i].Deployment); d != nil && !slices.Contains(deployments, d) {
			deployments = append(deployments, d)
		}
	}
	for _, d := range deployments {
		for _, p := range slices.Concat(d.Config.Peers, databasePeers(d)) {
			if !v.Foreign(d, p) && !slices.ContainsFunc(peers, func(o service.Peer) bool { return o.Name == p.Name }) {
				p.Tenant = ""
				peers = append(peers, p)
			}
		}
	}
	return peers
}

func (v *View) addBackends(r *service.Route, s *service.Service) {
	stable := v.Deployment(s.Key, s.Verified)
	if stable == nil {
		stable = v.Deployment(s.Key, s.Current)
	}
	for i := range s.Instances {
		in := &s.Instances[i]
		d, agent := v.Deployment(s.Key, in.Deployment), v.Agent(in.Agent)
		if !in.Serves() || d == nil || agent == nil || agent.State == ci.AgentGone {
			continue
		}
		b := service.Backend{Instance: in.ID, Agent: in.Agent, Port: d.Config.Port, Protocol: d.Config.Protocol, Suspect: agent.Away()}
		if !in.Standby {
			r.Backends = append(r.Backends, b)
		}
		// A service that cannot run two releases at once has only one copy to offer.
		if stable != nil && (stable == d || stable.Config.Exclusive() || d.Config.Exclusive()) {
			r.Stable = append(r.Stable, b)
		}
	}
	r.Backends = append(r.Backends, v.NewerBackends(s)...)
}

// URL returns the public address of a service, or "" if it has none.
func (v *View) URL(k service.Key) string {
	r, env := v.Route(k), v.Environment(k.Environment)
	switch {
	case r == nil:
		return ""
	case r.PublicPort != 0:
		return "tcp://" + env.HostName(k) + ":" + strconv.Itoa(r.PublicPort)
	case len(r.Hosts) == 0:
		return ""
	case env.ExternalTLS:
		return "https://" + env.HostName(k)
	}
	if host, prefix := HTTPSOf(v).secureAddress(v.Service(k)); host != "" {
		return publicAddress(v, env, true, host, prefix)
	}
	return publicAddress(v, env, env.Certificate != nil, env.HostName(k), "")
}

// publicAddress returns the URL of a host name and path that an environment's proxies serve.
func publicAddress(v *View, env *service.Environment, secure bool, name, path string) string {
	scheme := "http://"
	if secure {
		scheme = "https://"
	}
	if !strings.HasSuffix(name, ".localhost") {
		return scheme + name + path // a load balancer listens on the standard port
	}
	for _, h := range v.Hosts() {
		if a := v.Agent(h.Agent); env.HasPool(a.Pool) && !a.Away() {
			port := h.HTTPPort
			if secure {
				port = h.HTTPSPort
			}
			return scheme + name + ":" + strconv.Itoa(port) + path
		}
	}
	return scheme + name + path
}
