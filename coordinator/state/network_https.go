package state

import (
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// HTTPS reads the certificates in a view, and decides which one serves a name.
type HTTPS struct{ v *View }

// HTTPSOf returns the certificates of a view.
func HTTPSOf(v *View) HTTPS { return HTTPS{v} }

// ACME returns the cluster's ACME account, or nil.
func (h HTTPS) ACME() *ACME {
	a, _ := h.v.t.acme.get("")
	return a
}

// Certificate returns a certificate, or nil.
func (h HTTPS) Certificate(id CertificateID) *Certificate {
	c, _ := h.v.t.certificates.get(id.key())
	return c
}

// Certificates returns a tenant's certificates, or for "" those of the coordinators.
func (h HTTPS) Certificates(tenant ci.TenantID) []*Certificate { return h.below(string(tenant)) }

func (h HTTPS) below(parts ...string) (list []*Certificate) {
	prefix := join(parts...) + sep
	h.v.t.certificates.ascend(prefix, func(key string, c *Certificate) bool {
		if !strings.HasPrefix(key, prefix) {
			return false
		}
		list = append(list, c)
		return true
	})
	return list
}

func (h HTTPS) count(tenant ci.TenantID, uploaded bool) int {
	return len(slices.DeleteFunc(h.Certificates(tenant), func(c *Certificate) bool { return c.ID.Uploaded != uploaded }))
}

// PublicName is a host name or wildcard, with an optional path, that leads to a service.
type PublicName struct {
	Host, Path string
	TLS        *service.TLS // nil without the key `tls`

	// Certificate is the tenant's certificate that serves the name. Without one, Shared says
	// whether the environment's certificate covers the name.
	Certificate *Certificate
	Shared      bool
	// Order says that the name needs an automatic certificate. Obstacle says why it cannot get one.
	Order    bool
	Obstacle string
	// External says that the environment's load balancer terminates TLS. Such a name needs no order.
	External bool
}

// Secure reports whether a certificate covers the name.
func (n *PublicName) Secure() bool { return n.Certificate != nil || n.Shared }

// Names returns the public names that a service holds: its default name, then those in `hosts`.
func (h HTTPS) Names(s *service.Service, now time.Time) []PublicName {
	return h.names(s, h.v.activeDeployments(s), now)
}

// names returns the names of the given deployments, and the certificate of each.
func (h HTTPS) names(s *service.Service, deployments []*service.Deployment, now time.Time) (names []PublicName) {
	env := h.v.Environment(s.Key.Environment)
	for _, d := range deployments {
		if !d.Config.Public {
			continue
		}
		for i, entry := range append([]string{env.HostName(s.Key)}, d.Config.AllHosts()...) {
			host, path := service.SplitHost(entry)
			if at := slices.IndexFunc(names, func(n PublicName) bool { return n.Host == host && n.Path == path }); at >= 0 {
				names[at].TLS = duringRollout(names[at].TLS, d.Config.TLS)
			} else if i == 0 || h.v.getsClaim(s, entry) {
				names = append(names, PublicName{Host: host, Path: path, TLS: d.Config.TLS, External: env.ExternalTLS})
			}
		}
	}
	uploaded := h.below(string(s.Tenant), env.Name, "uploaded")
	for i := range names {
		h.choose(&names[i], s.Tenant, env, uploaded, now)
	}
	return names
}

// duringRollout keeps the certificates of both deployments, and redirects only if both do: the rollout may fail, and
// clients cache redirects.
func duringRollout(current, target *service.TLS) *service.TLS {
	if current == nil && target == nil {
		return nil
	}
	return &service.TLS{
		Auto:     current != nil && current.Auto || target != nil && target.Auto,
		Redirect: current != nil && current.Redirect && target != nil && target.Redirect,
	}
}

// choose picks a name's certificate: the latest upload, then the environment's, then an automatic one.
// One that is expiring serves only until there is a better one, and does not prevent an order.
func (h HTTPS) choose(n *PublicName, tenant ci.TenantID, env *service.Environment, uploaded []*Certificate, now time.Time) {
	var fresh, expiring *Certificate
	for _, c := range uploaded {
		switch {
		case !service.Covers(c.Pair.Names, n.Host):
		case now.Before(c.Pair.ExpiringAt()):
			if fresh == nil || c.UpdatedAt.After(fresh.UpdatedAt) {
				fresh = c
			}
		case expiring == nil || c.Pair.NotAfter.After(expiring.Pair.NotAfter):
			expiring = c
		}
	}
	if n.Certificate = fresh; fresh != nil {
		return
	}
	n.Shared = env.Certificate != nil && service.Covers(env.Certificate.Names, n.Host)
	if n.Shared && env.Certificate.NotAfter.Sub(now) > expiryNotice {
		return
	}
	auto := n.TLS != nil && n.TLS.Auto
	if auto && !n.External {
		n.Obstacle = h.obstacle(n.Host)
		n.Order = n.Obstacle == ""
	}
	if auto || isSplit(h.v, n.Host) { // the services of a host name share its certificate
		c := h.Certificate(CertificateID{Tenant: tenant, Environment: env.Name, Name: n.Host})
		if c != nil && c.Pair != nil && (expiring == nil || now.Before(c.Pair.ExpiringAt()) || c.Pair.NotAfter.After(expiring.Pair.NotAfter)) {
			expiring = c
		}
	}
	if expiring != nil && (!n.Shared || now.Before(expiring.Pair.ExpiringAt()) || expiring.Pair.NotAfter.After(env.Certificate.NotAfter)) {
		n.Certificate, n.Shared = expiring, false
	}
}

// The reasons for which a name cannot get an automatic certificate.
const (
	ObstacleLocalhost = "no CA issues certificates for names below localhost"
	ObstacleWildcard  = "a CA issues wildcard certificates only for a DNS challenge, which Slipway does not answer; " +
		"upload one with `slipway certificate add`, or list the names"
	ObstacleNoAccount   = "the cluster has no ACME account; an administrator can create one with `slipway acme set`"
	ObstacleCoordinator = "the name belongs to the coordinators"
)

func (h HTTPS) obstacle(host string) string {
	switch account := h.ACME(); {
	case isLocalhost(host):
		return ObstacleLocalhost
	case service.IsWildcard(host):
		return ObstacleWildcard
	case account == nil:
		return ObstacleNoAccount
	case slices.Contains(account.CoordinatorNames, host):
		return ObstacleCoordinator
	}
	return ""
}

func isLocalhost(host string) bool { return strings.HasSuffix("."+host, ".localhost") }

// Wanted returns the automatic certificates that a tenant's services need, or for "" those of the coordinators.
func (h HTTPS) Wanted(tenant ci.TenantID, now time.Time) (ids []CertificateID) {
	account := h.ACME()
	if account == nil {
		return nil
	}
	if tenant == "" {
		for _, name := range account.CoordinatorNames {
			ids = append(ids, CertificateID{Name: name})
		}
		return ids
	}
	seen := map[CertificateID]bool{}
	for _, s := range h.v.ServicesOf(tenant) {
		// Until a host has pulled the image, the hosts may not know the deployment's names, and it may never start.
		active := slices.DeleteFunc(h.v.activeDeployments(s), func(d *service.Deployment) bool { return d.Phase == service.PhasePulling })
		if s.Removing || !slices.ContainsFunc(active, func(d *service.Deployment) bool { return d.Config.TLS != nil }) {
			continue
		}
		for _, n := range h.names(s, active, now) {
			if id := (CertificateID{Tenant: tenant, Environment: s.Key.Environment, Name: n.Host}); n.Order && !seen[id] {
				ids, seen[id] = append(ids, id), true
			}
		}
	}
	return ids
}

// hostsIn returns the host names and wildcards that a tenant holds in an environment.
func (h HTTPS) hostsIn(tenant ci.TenantID, environment string) (hosts []string) {
	for _, s := range h.v.ServicesOf(tenant) {
		if s.Key.Environment == environment {
			for _, n := range h.Names(s, h.v.t.meta.Stamp.Wall) {
				hosts = append(hosts, n.Host)
			}
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// addNames fills in the public names of a route. Route.Hosts gets only whole host names that no path
// splits, because an older proxy sends it all their requests.
func (h HTTPS) addNames(r *service.Route, s *service.Service, deployments []*service.Deployment) {
	for _, n := range h.names(s, deployments, h.v.t.meta.Stamp.Wall) {
		site := service.Site{Host: n.Host, Path: n.Path, Redirect: n.TLS != nil && n.TLS.Redirect}
		if n.Certificate != nil {
			site.Certificate = n.Certificate.Pair.Fingerprint
		}
		// Also without an order, so that hosts can answer when a provided certificate starts to expire.
		if n.TLS != nil && n.TLS.Auto && h.obstacle(n.Host) == "" {
			site.Thumbprint = h.ACME().Thumbprint
		}
		wildcard := service.IsWildcard(n.Host)
		if wildcard {
			site.Except = reservedBelow(h.v, s.Tenant, n.Host)
		}
		plain := n.Path == "" && !wildcard && !isSplit(h.v, n.Host)
		if plain {
			r.Hosts = append(r.Hosts, n.Host)
		}
		if !plain || n.TLS != nil || n.Certificate != nil {
			r.Sites = append(r.Sites, site)
		}
	}
}

// Serving returns the certificates that the sites of a route name.
func (h HTTPS) Serving(r *service.Route) []*Certificate {
	if len(r.Sites) == 0 {
		return nil
	}
	return slices.DeleteFunc(h.below(string(r.Tenant), r.Key.Environment), func(c *Certificate) bool {
		return c.Pair == nil || !slices.ContainsFunc(r.Sites, func(s service.Site) bool { return s.Certificate == c.Pair.Fingerprint })
	})
}

// secureAddress returns the name and path of a service's URL, if a certificate covers one. Verification calls that URL, so a
// name in `hosts` replaces a reachable default name only if a CA has confirmed that its DNS records lead here.
func (h HTTPS) secureAddress(s *service.Service) (host, path string) {
	names := h.Names(s, h.v.t.meta.Stamp.Wall)
	for i, n := range names {
		confirmed := n.Certificate != nil && !n.Certificate.ID.Uploaded
		if n.Secure() && !service.IsWildcard(n.Host) && (i == 0 || confirmed || n.TLS != nil && isLocalhost(names[0].Host)) {
			return n.Host, n.Path
		}
	}
	return "", ""
}

// notifyCertificate notifies about the services of a certificate's environment that have a name which depends on it.
func (x *tx) notifyCertificate(id CertificateID, message string, depends func(PublicName) bool) {
	h := HTTPSOf(x.view())
	for _, s := range h.v.ServicesOf(id.Tenant) {
		if s.Key.Environment == id.Environment && slices.ContainsFunc(h.Names(s, x.stamp.Wall), depends) {
			x.notifyService(s.Key, ci.NotifyCertificateFailed, id.Name, message)
		}
	}
}
