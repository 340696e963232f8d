package state

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() {
	addOp[ReserveDomain](4)
	addOp[ReleaseDomain](4)
}

const maxReservedDomains = 10_000

// ReservedDomain keeps a host name, and all names below it, for one tenant's services.
type ReservedDomain struct {
	Domain string
	Tenant ci.TenantID
}

var domainTable = register(tableSpec[string, *ReservedDomain]{
	name: "domain", field: func(t *tables) **table[string, *ReservedDomain] { return &t.domains },
	less: cmp.Less[string], key: func(d *ReservedDomain) string { return d.Domain },
})

// ReservedDomains returns all reservations by domain.
func (v *View) ReservedDomains() []*ReservedDomain { return rowsOf(v.t.domains) }

// CanonicalDomain returns a domain as the state stores it.
func CanonicalDomain(domain string) string { return strings.TrimSuffix(strings.ToLower(domain), ".") }

// ReserveDomain reserves a domain for a tenant.
type ReserveDomain struct {
	Domain string
	Tenant ci.TenantID
}

// Name returns "domain.reserve".
func (*ReserveDomain) Name() string { return "domain.reserve" }

func (o *ReserveDomain) apply(x *tx) error {
	domain := CanonicalDomain(o.Domain)
	switch old, taken := x.t.domains.get(domain); {
	case !domainName.MatchString(domain):
		return ci.FieldErrorf(ci.Invalid, "domain",
			"%q is not a domain name such as shop.example.com; a reservation covers the names below it without a wildcard",
			ci.Cut(o.Domain, 300))
	case x.view().Tenant(o.Tenant) == nil:
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", o.Tenant)
	case taken && old.Tenant == o.Tenant:
		return nil
	case taken:
		return ci.FieldErrorf(ci.Conflict, "domain",
			"%s is reserved for tenant %s; release it first with `slipway tenant domain release %[1]s`", domain, old.Tenant)
	case x.t.domains.len() >= maxReservedDomains:
		return ci.Errorf(ci.Exhausted, "the cluster has reached the limit of %d reserved domains", maxReservedDomains)
	}
	x.announceNetworks(func() { x.t.domains.put(domain, &ReservedDomain{Domain: domain, Tenant: o.Tenant}) })
	x.touchDomain(domain)
	x.record(ci.AuditEntry{Tenant: o.Tenant, After: domain}, false)
	return nil
}

// ReleaseDomain ends the reservation of a domain.
type ReleaseDomain struct{ Domain string }

// Name returns "domain.release".
func (*ReleaseDomain) Name() string { return "domain.release" }

func (o *ReleaseDomain) apply(x *tx) error {
	old, ok := x.t.domains.get(CanonicalDomain(o.Domain))
	if !ok {
		return ci.FieldErrorf(ci.NotFound, "domain", "%q is not reserved; see `slipway tenant domain ls`", ci.Cut(o.Domain, 300))
	}
	x.announceNetworks(func() { x.t.domains.delete(old.Domain) })
	x.touchDomain(old.Domain)
	x.record(ci.AuditEntry{Tenant: old.Tenant, Before: old.Domain}, false)
	return nil
}

// touchDomain marks the routes that claim a name in a domain as changed.
func (x *tx) touchDomain(domain string) {
	for _, s := range x.view().Services() {
		if slices.ContainsFunc(s.Claims, func(claim string) bool {
			return strings.HasSuffix("."+hostOf(claim), "."+domain) || hostOf(claim) == service.WildcardOf(domain)
		}) {
			x.changes.touchService(s.Key)
		}
	}
}

// reservation returns the most specific reservation that covers a host name, or nil.
func (v *View) reservation(host string) *ReservedDomain {
	for ; host != ""; _, host, _ = strings.Cut(host, ".") {
		if d, ok := v.t.domains.get(host); ok {
			return d
		}
	}
	return nil
}

func portClaim(port int) string { return "port " + strconv.Itoa(port) }

// LostClaims returns why a deployment does not get some of its host names or its public port.
func (v *View) LostClaims(d *service.Deployment) (reasons []string) {
	for _, claim := range claims(&d.Config) {
		if err := v.checkClaim(d.Key, d.Tenant, claim); err != nil {
			reasons = append(reasons, err.Error())
		}
	}
	return reasons
}

// checkClaim returns why a service does not get a host name or public port, or nil. In order of
// precedence, a name belongs to the environment with its domain, to the tenant that it is reserved
// for, to a service in production, and to the service that claimed it first.
func (v *View) checkClaim(k service.Key, tenant ci.TenantID, claim string) error {
	host := hostOf(claim)
	if err := v.checkEnvironmentDomain(host); err != nil {
		return err
	}
	if reserved := v.reservation(host); reserved != nil && reserved.Tenant != tenant {
		return ci.FieldErrorf(ci.Forbidden, "hosts", "%s is reserved for another tenant; remove it from hosts", host)
	}
	for _, other := range rivalsOf(v, claim) {
		if err := checkRival(v, k, tenant, claim, other); err != nil {
			return err
		}
	}
	return nil
}

func holdsClaim(s *service.Service, claim string) bool {
	return s != nil && slices.Contains(s.Claims, claim)
}

// checkEnvironmentDomain refuses a host name that an environment assigns.
func (v *View) checkEnvironmentDomain(host string) error {
	_, domain, _ := strings.Cut(host, ".")
	for _, e := range v.Environments() {
		if domain == e.Domain {
			return ci.FieldErrorf(ci.Invalid, "hosts",
				"the names below %s are assigned to the services of environment %s; remove %s from hosts", e.Domain, e.Name, host)
		}
	}
	return nil
}

// admitClaims refuses new host names and ports that a deployment would not get. A service
// that was displaced can still be deployed; it has a warning instead.
func (v *View) admitClaims(d *service.Deployment) error {
	if v.Level() < tenancyLevel && len(d.Config.HostPatterns) == 0 {
		return v.admitClaimsInOrder(d)
	}
	for _, claim := range claims(&d.Config) {
		if err := v.checkClaim(d.Key, d.Tenant, claim); err != nil && !holdsClaim(v.Service(d.Key), claim) {
			return err
		}
		if err := cmp.Or(admitOverlap(v, d, claim), admitTakeover(v, d, claim), admitPattern(v, d, claim)); err != nil {
			return err
		}
	}
	return nil
}

// admitClaimsInOrder is the rule of level 3, where the first claim always wins.
func (v *View) admitClaimsInOrder(d *service.Deployment) error {
	for _, claim := range claims(&d.Config) {
		if slices.ContainsFunc(v.servicesBy(servicesByClaim, claim), func(other *service.Service) bool { return other.Key != d.Key }) {
			return usedClaim(claim, claim, " or environment")
		}
	}
	for _, host := range d.Config.Hosts {
		if err := v.checkEnvironmentDomain(host); err != nil {
			return err
		}
	}
	return nil
}
