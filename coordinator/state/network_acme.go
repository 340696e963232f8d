package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() {
	addOp[SetACME](4)
	addOp[StartCertificateOrder](4)
	addOp[SetCertificateChallenge](4)
	addOp[FinishCertificateOrder](4)
	addOp[RetryCertificate](4)
	addOp[AdvanceRenewal](5)
}

// The limits of one tenant's orders. They are well below those that Let's Encrypt has for the cluster's
// account (300 orders in three hours) and for one registered domain (50 certificates in a week).
const (
	DefaultWeeklyCertificates = 20
	HourlyOrders              = 20
)

const (
	week = 7 * 24 * time.Hour
	// The delay after a failed order doubles from minOrderBackoff, which allows five attempts in the first hour.
	minOrderBackoff, maxOrderBackoff = 2 * time.Minute, 6 * time.Hour
	// After the first failure, every notifyEvery-th is announced: one in two days at the longest backoff.
	notifyEvery         = 8
	maxCoordinatorNames = 10
	// minRenewalAge keeps a CA that always asks for a renewal from causing a loop.
	minRenewalAge = time.Hour
)

// ACMEKeyPurpose is the purpose with which ACME.Key is sealed, without a tenant.
const ACMEKeyPurpose = "ACME account key"

// ACME is the cluster's account at a CA.
type ACME struct {
	Directory  string    // URL
	CA         string    `json:",omitempty"` // PEM; replaces the system's roots for Directory
	Email      string    `json:",omitempty"`
	EABKeyID   string    `json:",omitempty"` // the binding's secret is needed only to register, and is not stored
	Account    string    // URL
	Key        ci.Sealed // PEM
	Thumbprint string    // of Key; RFC 7638
	// CoordinatorNames are the host names of the API that get a certificate.
	CoordinatorNames []string `json:",omitempty"`
	// WeeklyCertificates limits the certificates that one tenant gets in seven days, without renewals.
	WeeklyCertificates int
	// DomainCertificates limits the same for one registered domain, across all tenants. 0 selects the CA's default.
	DomainCertificates int `json:",omitempty"`
	// Profile is the CA's name for the kind of certificate to order.
	Profile string `json:",omitempty"`
}

// orderLedger has the times of a tenant's recent orders and new certificates, oldest first.
type orderLedger struct {
	Tenant         ci.TenantID
	Orders, Issued []time.Time
	// Domains has the registered domain of each new certificate.
	Domains []domainIssue `json:",omitempty"`
}

type domainIssue struct {
	Domain string
	At     time.Time
}

var acmeTable = register(tableSpec[string, *ACME]{
	name: ACMETable, field: func(t *tables) **table[string, *ACME] { return &t.acme },
	less: cmp.Less[string], key: func(*ACME) string { return "" }, watched: true, survivesRestore: true,
})

var orderTable = register(tableSpec[ci.TenantID, *orderLedger]{
	name: "acmeorders", field: func(t *tables) **table[ci.TenantID, *orderLedger] { return &t.orders },
	less: cmp.Less[ci.TenantID], key: func(l *orderLedger) ci.TenantID { return l.Tenant }, survivesRestore: true,
})

// ledger returns a copy of a tenant's ledger without the entries that no longer count.
func (h HTTPS) ledger(tenant ci.TenantID, now time.Time) *orderLedger {
	l := &orderLedger{Tenant: tenant}
	if old, ok := h.v.t.orders.get(tenant); ok {
		l.Orders = slices.DeleteFunc(slices.Clone(old.Orders), func(t time.Time) bool { return !h.within(t, time.Hour, now) })
		l.Issued = slices.DeleteFunc(slices.Clone(old.Issued), func(t time.Time) bool { return !h.within(t, week, now) })
		l.Domains = slices.DeleteFunc(slices.Clone(old.Domains), func(i domainIssue) bool { return !h.within(i.At, week, now) })
	}
	return l
}

// within reports whether an event has taken place in the period that ends now.
func (h HTTPS) within(t time.Time, period time.Duration, now time.Time) bool {
	return now.Sub(t) < period && !h.v.invalid(t, now)
}

// IssuedUnder returns when all tenants got new certificates below a registered domain in the last seven days, oldest first.
func (h HTTPS) IssuedUnder(domain string, now time.Time) (times []time.Time) {
	for _, l := range rowsOf(h.v.t.orders) {
		for _, issue := range l.Domains {
			if issue.Domain == domain && h.within(issue.At, week, now) {
				times = append(times, issue.At)
			}
		}
	}
	slices.SortFunc(times, time.Time.Compare)
	return times
}

// renews reports whether the certificate's next order is the first attempt to renew it.
func (c *Certificate) renews(settings *ACME) bool {
	return c.Pair != nil && c.Directory == settings.Directory && c.Attempts == 0
}

// NextOrder returns the earliest time of a certificate's next order, and the quota that delays it, if any.
// The first attempt to renew is exempt, so that a tenant's failing names cannot make its working ones expire.
func (h HTTPS) NextOrder(id CertificateID, now time.Time) (at time.Time, quota string) {
	settings, c := h.ACME(), h.Certificate(id)
	if c == nil && h.count(id.Tenant, false) >= MaxCertificates {
		return now.Add(time.Hour), fmt.Sprintf("tenant %s has reached the limit of %d automatic certificates", id.Tenant, MaxCertificates)
	}
	c = cmp.Or(c, &Certificate{})
	if !h.v.invalid(c.RetryAt.Add(-c.longestBackoff()), now) {
		at = c.RetryAt
	}
	if c.renews(settings) {
		at = c.Pair.RenewAt()
		// A CA that backdates a short-lived certificate must not cause a loop of renewals.
		halfway := c.UpdatedAt.Add(c.Pair.NotAfter.Sub(c.UpdatedAt) / 2)
		if halfway.After(at) && !h.v.invalid(c.UpdatedAt, now) {
			at = halfway
		}
		if !c.RenewEarly.IsZero() && c.RenewEarly.Before(at) {
			at = c.RenewEarly
		}
		return at, ""
	}
	l := h.ledger(id.Tenant, now)
	limit := func(times []time.Time, n int, window time.Duration, why string) {
		if len(times) >= n && times[len(times)-n].Add(window).After(at) {
			at, quota = times[len(times)-n].Add(window), why
		}
	}
	limit(l.Orders, HourlyOrders, time.Hour, fmt.Sprintf("the tenant has used its quota of %d orders in an hour", HourlyOrders))
	if n := settings.WeeklyCertificates; c.Pair == nil && id.Tenant != "" {
		limit(l.Issued, n, week, fmt.Sprintf("the tenant has used its quota of %d new certificates in a week; "+
			"an administrator can raise it with `slipway acme set --weekly-certificates`", n))
	}
	return at, quota
}

// SetACME replaces the cluster's ACME account. Without one, no certificate is ordered; those that exist keep serving.
type SetACME struct{ ACME *ACME }

// Name returns "acme.set".
func (*SetACME) Name() string { return "acme.set" }

// Check validates the settings that do not come from the CA.
func (a *ACME) Check() error {
	if a.WeeklyCertificates < 1 || a.WeeklyCertificates > MaxCertificates {
		return ci.FieldErrorf(ci.Invalid, "weekly_certificates", "the weekly quota of certificates must be from 1 to %d", MaxCertificates)
	}
	if a.DomainCertificates < 0 {
		return ci.FieldErrorf(ci.Invalid, "domain_certificates", "the weekly budget of a domain cannot be negative")
	}
	if len(a.CoordinatorNames) > maxCoordinatorNames {
		return ci.FieldErrorf(ci.Invalid, "coordinator_names", "the coordinators can have at most %d names", maxCoordinatorNames)
	}
	for _, name := range a.CoordinatorNames {
		if !domainName.MatchString(name) || !strings.Contains(name, ".") || isLocalhost(name) {
			return ci.FieldErrorf(ci.Invalid, "coordinator_names", "%q is not a public host name such as ci.example.com", ci.Cut(name, 300))
		}
	}
	return nil
}

func (o *SetACME) apply(x *tx) error {
	old := HTTPSOf(x.view()).ACME()
	if o.ACME == nil {
		x.t.acme.delete("")
	} else if err := o.ACME.Check(); err != nil {
		return err
	} else {
		x.t.acme.put("", new(*o.ACME))
	}
	// What another account or CA has refused may work now.
	if old == nil || o.ACME == nil || old.Account != o.ACME.Account || old.CA != o.ACME.CA {
		for _, row := range rowsOf(x.t.certificates) {
			if c := *row; c.Attempts > 0 {
				c.Attempts, c.Error, c.RetryAt, c.RateLimited = 0, "", time.Time{}, false
				x.putCertificate(&c)
			}
		}
	}
	for _, s := range x.view().Services() {
		x.changes.touchService(s.Key)
	}
	x.record(ci.AuditEntry{Before: describeACME(old), After: describeACME(o.ACME)}, true)
	return nil
}

func describeACME(a *ACME) string {
	if a == nil {
		return ""
	}
	text := fmt.Sprintf("directory %s, account %s, e-mail %q, %d new certificates a week, coordinator names %v",
		a.Directory, a.Account, a.Email, a.WeeklyCertificates, a.CoordinatorNames)
	if a.DomainCertificates > 0 {
		text += fmt.Sprintf(", %d new certificates a week for each domain", a.DomainCertificates)
	}
	if a.Profile != "" {
		text += fmt.Sprintf(", profile %q", a.Profile)
	}
	return text
}

// StartCertificateOrder admits one order. It sets the backoff before the CA is called, so an
// order that a change of leader interrupts counts as a failed one.
type StartCertificateOrder struct{ ID CertificateID }

// Name returns "certificate.order".
func (*StartCertificateOrder) Name() string { return "certificate.order" }

func (o *StartCertificateOrder) apply(x *tx) error {
	h, now := HTTPSOf(x.view()), x.stamp.Wall
	if !slices.Contains(h.Wanted(o.ID.Tenant, now), o.ID) {
		return ci.Errorf(ci.Conflict, "no service needs a certificate for %s", o.ID)
	}
	if at, _ := h.NextOrder(o.ID, now); at.After(now) {
		return ci.Errorf(ci.Conflict, "the certificate for %s is not due", o.ID)
	}
	c := *cmp.Or(h.Certificate(o.ID), &Certificate{ID: o.ID})
	if !c.renews(h.ACME()) {
		l := h.ledger(o.ID.Tenant, now)
		l.Orders = append(l.Orders, now)
		x.t.orders.put(l.Tenant, l)
	}
	c.Attempts++
	c.RetryAt, c.RateLimited = now.Add(orderBackoff(c.Attempts)), false
	x.putCertificate(&c)
	return nil
}

func orderBackoff(attempts int) time.Duration {
	return min(minOrderBackoff<<min(attempts-1, 10), maxOrderBackoff)
}

// longestBackoff returns how far after the last order RetryAt can be.
func (c *Certificate) longestBackoff() time.Duration {
	if c.RateLimited {
		return week
	}
	return orderBackoff(max(c.Attempts, 1))
}

// SetCertificateChallenge publishes the answer to a TLS-ALPN-01 challenge.
type SetCertificateChallenge struct {
	ID               CertificateID
	KeyAuthorization string
}

// Name returns "certificate.challenge".
func (*SetCertificateChallenge) Name() string { return "certificate.challenge" }

func (o *SetCertificateChallenge) apply(x *tx) error {
	old, ok := x.t.certificates.get(o.ID.key())
	if !ok {
		return ci.Errorf(ci.Conflict, "the certificate for %s was removed", o.ID)
	}
	c := *old
	c.Challenge = o.KeyAuthorization
	x.putCertificate(&c)
	return nil
}

// FinishCertificateOrder records the certificate that an order produced, or why it failed.
type FinishCertificateOrder struct {
	ID        CertificateID
	Directory string
	Pair      *KeyPair `json:",omitempty"`
	Error     string   `json:",omitempty"`
	// RetryAfter is how long the CA has asked to wait.
	RetryAfter time.Duration `json:",omitempty"`
	// Domain is the registered domain of the name. The leader computes it, because the list of public suffixes varies by version.
	Domain string `json:",omitempty"`
}

// Name returns "certificate.finish".
func (*FinishCertificateOrder) Name() string { return "certificate.finish" }

func (o *FinishCertificateOrder) apply(x *tx) error {
	old, ok := x.t.certificates.get(o.ID.key())
	if !ok || old.Attempts == 0 {
		return ci.Errorf(ci.Conflict, "the certificate for %s has no open order", o.ID)
	}
	now := x.stamp.Wall
	if o.Pair == nil {
		c := *old
		c.Error, c.Challenge, c.RateLimited = ci.Cut(o.Error, 1000), "", o.RetryAfter > 0
		c.RetryAt = now.Add(max(orderBackoff(c.Attempts), min(o.RetryAfter, week)))
		x.putCertificate(&c)
		if old.Error == "" || c.Attempts%notifyEvery == 0 {
			x.notifyCertificate(o.ID, c.Error, func(n PublicName) bool { return n.Order && n.Host == o.ID.Name })
		}
		return nil
	}
	if old.Pair == nil {
		l := HTTPSOf(x.view()).ledger(o.ID.Tenant, now)
		l.Issued = append(l.Issued, now)
		if o.Domain != "" {
			l.Domains = append(l.Domains, domainIssue{Domain: o.Domain, At: now})
		}
		x.t.orders.put(l.Tenant, l)
	}
	x.putCertificate(&Certificate{ID: o.ID, Pair: new(*o.Pair), UpdatedAt: now, Directory: o.Directory})
	x.record(ci.AuditEntry{Action: "certificate.issue", Tenant: o.ID.Tenant, After: describePair(o.ID, o.Pair)}, true)
	return nil
}

// RetryCertificate ends the backoff of a failed order. The tenant's quota still applies.
type RetryCertificate struct{ ID CertificateID }

// Name returns "certificate.retry".
func (*RetryCertificate) Name() string { return "certificate.retry" }

func (o *RetryCertificate) apply(x *tx) error {
	old, ok := x.t.certificates.get(o.ID.key())
	switch {
	case !ok:
		return noCertificate(o.ID)
	case old.Error == "":
		return ci.Errorf(ci.Conflict, "the last order for %s has not failed", o.ID)
	case old.RateLimited && old.RetryAt.After(x.stamp.Wall):
		return ci.Errorf(ci.Conflict, "the CA has limited the orders for %s until %s", o.ID, old.RetryAt.UTC().Format(time.RFC3339))
	}
	c := *old
	c.Error, c.RetryAt = "", x.stamp.Wall
	x.putCertificate(&c)
	x.record(ci.AuditEntry{Tenant: o.ID.Tenant, After: o.ID.String()}, false)
	return nil
}

// AdvanceRenewal records that the CA has asked to renew a certificate earlier than planned (RFC 9773).
type AdvanceRenewal struct {
	ID          CertificateID
	Fingerprint string
	At          time.Time
}

// Name returns "certificate.advance".
func (*AdvanceRenewal) Name() string { return "certificate.advance" }

func (o *AdvanceRenewal) apply(x *tx) error {
	old, ok := x.t.certificates.get(o.ID.key())
	if !ok || old.Pair == nil || old.Pair.Fingerprint != o.Fingerprint {
		return nil
	}
	c := *old
	c.RenewEarly = slices.MaxFunc([]time.Time{o.At, c.UpdatedAt.Add(minRenewalAge)}, time.Time.Compare)
	if c.RenewEarly.Equal(old.RenewEarly) {
		return nil
	}
	x.putCertificate(&c)
	x.record(ci.AuditEntry{Tenant: o.ID.Tenant, After: o.ID.String() + ": renewal at " + c.RenewEarly.UTC().Format(time.RFC3339)}, true)
	return nil
}
