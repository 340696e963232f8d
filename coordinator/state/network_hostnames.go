package state

import (
	"cmp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// rival is a claim of some service that matches requests which another claim also matches.
type rival struct {
	*service.Service
	claim string
}

// rivalsOf returns the claims on the same host as a claim, with any path, and those that a wildcard relates to it.
func rivalsOf(v *View, claim string) (rivals []rival) {
	host, _ := service.SplitHost(claim)
	collect := func(prefix string, keep func(claim string) bool) {
		v.t.services.indexes[servicesByClaim].ascend(prefix, func(s string) bool {
			if parts := split(s); keep == nil || keep(parts[0]) {
				rivals = append(rivals, rival{v.Service(service.ParseKey(parts[1])), parts[0]})
			}
			return true
		})
	}
	if service.IsWildcard(host) {
		collect("", func(other string) bool { return service.WildcardOf(hostOf(other)) == host })
		return rivals
	}
	for _, name := range []string{host, service.WildcardOf(host)} {
		collect(name+sep, nil)
		collect(name+"/", nil)
	}
	return rivals
}

func hostOf(claim string) string {
	host, _ := service.SplitHost(claim)
	return host
}

// holdsHost reports whether a service claims a host, with any path.
func holdsHost(s *service.Service, host string) bool {
	return s != nil && slices.ContainsFunc(s.Claims, func(claim string) bool { return hostOf(claim) == host })
}

// checkRival returns why a rival keeps a service from getting a claim, or nil. It is part of View.checkClaim.
// A host with all its paths belongs to one tenant and environment, and the names below a wildcard to one tenant.
func checkRival(v *View, k service.Key, tenant ci.TenantID, claim string, other rival) error {
	host, otherHost := hostOf(claim), hostOf(other.claim)
	shares := other.Tenant == tenant && (host != otherHost || claim != other.claim && other.Key.Environment == k.Environment)
	production := func(k service.Key) bool { return v.Environment(k.Environment).Tier == service.TierProduction }
	self := v.Service(k)
	switch {
	case other.Key == k, shares, v.reservation(host) != nil && other.Tenant != tenant, production(k) && !production(other.Key):
		return nil
	case service.IsWildcard(host) && host != otherHost && holdsHost(self, host):
		return nil // the other service gets only its one name
	case production(other.Key) && !production(k):
		return usedClaim(claim, other.claim, " in production")
	case !holdsHost(self, host), claim == other.claim && !holdsClaim(self, claim):
	// Two services of one rank share a claim only after a change of a tier or a reservation.
	case host != otherHost || cmp.Or(other.CreatedAt.Compare(self.CreatedAt), other.Key.Compare(k)) >= 0:
		return nil
	}
	return usedClaim(claim, other.claim, " or environment")
}

func usedClaim(claim, other, where string) error {
	host := hostOf(claim)
	switch {
	case claim == other:
		return ci.FieldErrorf(ci.Conflict, "hosts", "%s is used by another service%s", claim, where)
	case host == hostOf(other):
		return ci.FieldErrorf(ci.Conflict, "hosts",
			"%s is used by another service%s; all paths of a host name belong to one tenant in one environment", host, where)
	case service.IsWildcard(host):
		return ci.FieldErrorf(ci.Conflict, "hosts", "%s matches a host name of another tenant; list the names instead", host)
	}
	return ci.FieldErrorf(ci.Conflict, "hosts", "%s is below the wildcard %s of another tenant", host, hostOf(other))
}

// takesFrom reports whether a claim gets requests that another one would get without it.
func takesFrom(claim, other string) bool {
	host, path := service.SplitHost(claim)
	otherHost, otherPath := service.SplitHost(other)
	if host != otherHost {
		return service.IsWildcard(otherHost)
	}
	return strings.HasPrefix(path, otherPath+"/")
}

// admitOverlap refuses a deployment that would answer under a guarded service's address without passing its gates.
func admitOverlap(v *View, d *service.Deployment, claim string) error {
	for _, other := range rivalsOf(v, claim) {
		// A name below a wildcard is an origin of its own, so a service that already has it keeps deploying.
		kept := hostOf(claim) != hostOf(other.claim) && holdsHost(v.Service(d.Key), hostOf(claim))
		if other.Key == d.Key || other.Tenant != d.Tenant || kept || d.Kind == service.KindRestart || !takesFrom(claim, other.claim) {
			continue
		}
		if !slices.ContainsFunc(v.Environment(d.Key.Environment).Pools, v.Environment(other.Key.Environment).HasPool) {
			continue // no host has both routes
		}
		if remedy := missingGates(v, d, other.Key); remedy != "" {
			return ci.FieldErrorf(ci.Forbidden, "hosts", "%s would take requests from %s of the guarded service %s; %s",
				claim, other.claim, other.Key, remedy)
		}
	}
	return nil
}

// admitTakeover refuses a new claim on a host name that another tenant uses, unless an administrator has reserved
// the name, and on one that another guarded service owns.
func admitTakeover(v *View, d *service.Deployment, claim string) error {
	isPort := claim == portClaim(d.Config.PublicPort)
	if v.Level() < originLevel || isPort || holdsClaim(v.Service(d.Key), claim) {
		return nil
	}
	holders := rowsOf(v.t.holdings)
	for _, other := range rivalsOf(v, claim) {
		holders = append(holders, &holding{Key: other.Key, Tenant: other.Tenant, Owned: []Owned{{ownedHost, other.claim}}})
	}
	guarded := v.GuardOf(d.Tenant, d.Key, &v.Release(d.Release).File).Any()
	for _, h := range holders {
		// A claim on a host in another environment displaces all of its paths.
		displaces := h.Tenant != d.Tenant || h.Key.Environment != d.Key.Environment
		taken := slices.ContainsFunc(h.names(ownedHost), func(other string) bool {
			if hostOf(other) != hostOf(claim) {
				return hostOf(other) == service.WildcardOf(hostOf(claim)) && !holdsHost(v.Service(d.Key), hostOf(claim))
			}
			return displaces || claim == other || takesFrom(claim, other)
		})
		switch {
		case !taken, h.Key == d.Key, h.Key.Service == d.Key.Service && guarded:
		case h.Tenant != d.Tenant && v.reservation(hostOf(claim)) == nil:
			return ci.FieldErrorf(ci.Conflict, "hosts",
				"%s belongs to another tenant; an administrator can transfer it with `slipway tenant domain reserve`", hostOf(claim))
		case h.Tenant == d.Tenant && missingGates(v, d, h.Key) != "":
			return ci.FieldErrorf(ci.Forbidden, "hosts", "%s belongs to the guarded service %s; %s, or see `slipway ownership release`",
				claim, h.Key, missingGates(v, d, h.Key))
		}
	}
	return nil
}

// missingGates says what a deployment needs to be as trusted as those of another service, or returns "".
// Without a second person, the gates of that service trust only its own repository.
func missingGates(v *View, d *service.Deployment, other service.Key) string {
	release, guard := v.Release(d.Release), v.GuardOf(d.Tenant, other)
	if !v.GuardOf(d.Tenant, d.Key, &release.File).includes(guard) {
		return "give " + d.Key.Service + " the same policies and approvals"
	}
	approved := len(guard.Approvals) > 0 || slices.ContainsFunc(guard.Policies, func(p *policy.Policy) bool {
		return p.Promote != nil && p.Promote.Approvals != nil && p.Promote.Approvals.Count > 0
	})
	source, repo := v.SourceOf(other.Service), v.Repo(release.Repo)
	if guard.Any() && !approved && source != nil && repo != nil && !(promotion.Binding{URL: source.URL, AnyDir: true}).Matches(repo) {
		return "build both from one repository, or require approvals for both"
	}
	return ""
}

// hostsWithout names the responsive hosts of an environment that lack a capability. Every version that hosts services
// has capabilities. An agent without any has registered in a new cluster, and its next heartbeat records them.
func hostsWithout(v *View, e *service.Environment, capability ci.Capability) (names []string) {
	for _, h := range v.Hosts() {
		if a := v.Agent(h.Agent); e.HasPool(a.Pool) && !a.Away() && len(a.Capabilities) > 0 && !slices.Contains(a.Capabilities, capability) {
			names = append(names, a.Name)
		}
	}
	return names
}

// admitPattern refuses a new wildcard or path while a host could not route it.
func admitPattern(v *View, d *service.Deployment, claim string) error {
	if !slices.Contains(d.Config.HostPatterns, claim) || holdsClaim(v.Service(d.Key), claim) {
		return nil
	}
	if old := hostsWithout(v, v.Environment(d.Key.Environment), capSites); len(old) > 0 {
		return ci.FieldErrorf(ci.Unsupported, "hosts", "agent %s is too old to route %s; upgrade it first", old[0], claim)
	}
	return nil
}

// isSplit reports whether some service has a path of a host name.
func isSplit(v *View, host string) (found bool) {
	v.t.services.indexes[servicesByClaim].ascend(host+"/", func(s string) bool {
		parts := split(s)
		found = v.getsClaim(v.Service(service.ParseKey(parts[1])), parts[0])
		return !found
	})
	return found
}

// reservedBelow returns the names that a wildcard matches and that are reserved for other tenants.
func reservedBelow(v *View, tenant ci.TenantID, wildcard string) (names []string) {
	for _, d := range v.ReservedDomains() {
		if d.Tenant != tenant && service.WildcardOf(d.Domain) == wildcard {
			names = append(names, d.Domain)
		}
	}
	return names
}
