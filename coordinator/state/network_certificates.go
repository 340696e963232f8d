package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() {
	addOp[UploadCertificate](4)
	addOp[RemoveCertificate](4)
	addOp[WarnCertificate](4)
}

// The tables of HTTPS in Changes.Tables.
const (
	CertificatesTable = "certificate"
	ACMETable         = "acme"
)

// MaxCertificates bounds a tenant's uploaded certificates, and separately its automatic ones.
const MaxCertificates = 500

// httpsTables survive a restore, because the CA's rate limits and the hosts' keys do too.
type httpsTables struct {
	certificates *table[string, *Certificate]
	acme         *table[string, *ACME] // at most one row
	orders       *table[ci.TenantID, *orderLedger]
}

// CertificateID identifies a certificate. One of the coordinators has neither a tenant nor an environment.
type CertificateID struct {
	Tenant      ci.TenantID
	Environment string
	Name        string // the first of its DNS names
	Uploaded    bool   `json:",omitempty"`
}

func (id CertificateID) key() string {
	if id.Uploaded {
		return join(string(id.Tenant), id.Environment, "uploaded", id.Name)
	}
	return join(string(id.Tenant), id.Environment, "automatic", id.Name)
}

// Purpose is the purpose with which the certificate's key is sealed for its tenant.
func (id CertificateID) Purpose() string { return "TLS key of " + id.String() }

// String returns the name and where it serves. It is part of Purpose, and so cannot change.
func (id CertificateID) String() string {
	return id.Name + " in " + cmp.Or(id.Environment, "the coordinators")
}

// KeyPair is a certificate chain with its sealed key.
type KeyPair struct {
	Fingerprint         string // hex SHA-256 of the chain
	Chain               string // PEM
	Key                 ci.Sealed
	Names               []string
	Issuer              string
	NotBefore, NotAfter time.Time
}

// RenewAt is when a third of the certificate's life is left.
func (p *KeyPair) RenewAt() time.Time { return p.NotAfter.Add(-p.NotAfter.Sub(p.NotBefore) / 3) }

// ExpiringAt is when the certificate starts to count as expiring: 14 days before its end, or later for a short-lived one.
func (p *KeyPair) ExpiringAt() time.Time {
	return p.NotAfter.Add(-min(expiryNotice, p.NotAfter.Sub(p.NotBefore)/6))
}

const expiryNotice = 14 * 24 * time.Hour

// Certificate is a certificate that a tenant has uploaded, or that the cluster orders by ACME.
type Certificate struct {
	ID        CertificateID
	Pair      *KeyPair  `json:",omitempty"` // nil until the first order succeeds
	UpdatedAt time.Time // of Pair
	// Warned is set once the expiry of an uploaded certificate has been announced.
	Warned bool `json:",omitempty"`

	Directory string `json:",omitempty"` // of the CA that issued Pair
	// Attempts counts the orders since the last success. Error is why the last one failed.
	Attempts int    `json:",omitempty"`
	Error    string `json:",omitempty"`
	// RetryAt is the earliest time of the next order. RateLimited says that the CA has chosen it.
	RetryAt     time.Time `json:",omitzero"`
	RateLimited bool      `json:",omitempty"`
	// Challenge is the key authorization of a running TLS-ALPN-01 challenge, which every coordinator answers.
	Challenge string `json:",omitempty"`
	// RenewEarly is when the CA wants Pair to be renewed, if that is before the usual time.
	RenewEarly time.Time `json:",omitzero"`
}

var certificateTable = register(tableSpec[string, *Certificate]{
	name: CertificatesTable, field: func(t *tables) **table[string, *Certificate] { return &t.certificates },
	less: cmp.Less[string], key: func(c *Certificate) string { return c.ID.key() }, watched: true, survivesRestore: true,
})

// putCertificate stores a certificate. If its pair has changed, so have the routes that may use it.
func (x *tx) putCertificate(c *Certificate) {
	old, _ := x.t.certificates.get(c.ID.key())
	x.t.certificates.put(c.ID.key(), c)
	if c.Pair != nil && (old == nil || old.Pair != c.Pair || old.Warned != c.Warned) {
		x.touchRoutes(c.ID)
	}
}

func (x *tx) touchRoutes(id CertificateID) {
	for _, s := range x.view().ServicesOf(id.Tenant) {
		if s.Key.Environment == id.Environment {
			x.changes.touchService(s.Key)
		}
	}
}

// forgetCertificates deletes the certificates of an environment that is removed.
func (x *tx) forgetCertificates(environment string) {
	for _, c := range rowsOf(x.t.certificates) {
		if c.ID.Environment == environment {
			x.t.certificates.delete(c.ID.key())
		}
	}
}

func describePair(id CertificateID, p *KeyPair) string {
	if p == nil {
		return id.String()
	}
	return fmt.Sprintf("%s: for %s by %s until %s, SHA-256 %s",
		id, strings.Join(p.Names, " "), p.Issuer, p.NotAfter.UTC().Format(time.DateOnly), p.Fingerprint)
}

// UploadCertificate adds a tenant's own certificate to an environment, or replaces the one with the same ID.
type UploadCertificate struct {
	ID   CertificateID
	Pair KeyPair
}

// Name returns "certificate.upload".
func (*UploadCertificate) Name() string { return "certificate.upload" }

func (o *UploadCertificate) apply(x *tx) error {
	const field = "certificate_pem"
	h, id := HTTPSOf(x.view()), o.ID
	id.Uploaded = true
	if h.v.Environment(id.Environment) == nil {
		return noEnvironment(id.Environment)
	}
	old, hosts := h.Certificate(id), h.hostsIn(id.Tenant, id.Environment)
	covered := func(host string) bool { return service.Covers(o.Pair.Names, host) }
	switch {
	case len(hosts) == 0:
		return ci.FieldErrorf(ci.Invalid, field, "tenant %s has no public service in %s; deploy one with the certificate's name in `hosts` first",
			id.Tenant, id.Environment)
	case !slices.ContainsFunc(hosts, covered):
		return ci.FieldErrorf(ci.Invalid, field, "the certificate is for %s, and covers none of the tenant's host names in %s: %s",
			ci.Cut(strings.Join(o.Pair.Names, ", "), 500), id.Environment, ci.Cut(strings.Join(hosts, ", "), 500))
	case old == nil && h.count(id.Tenant, true) >= MaxCertificates:
		return ci.Errorf(ci.Exhausted, "tenant %s has reached the limit of %d uploaded certificates", id.Tenant, MaxCertificates)
	}
	entry := ci.AuditEntry{Tenant: id.Tenant, After: describePair(id, &o.Pair)}
	if old != nil {
		if i := slices.IndexFunc(hosts, func(host string) bool { return service.Covers(old.Pair.Names, host) && !covered(host) }); i >= 0 {
			return ci.FieldErrorf(ci.Invalid, field, "the certificate does not cover %s, unlike the one that it would replace; "+
				"if that is intended, first run `slipway certificate rm %s %s`", hosts[i], id.Environment, id.Name)
		}
		entry.Before = describePair(id, old.Pair)
	}
	x.putCertificate(&Certificate{ID: id, Pair: new(o.Pair), UpdatedAt: x.stamp.Wall})
	x.record(entry, true)
	return nil
}

// RemoveCertificate deletes a certificate. An automatic one that a service still wants is ordered again.
type RemoveCertificate struct{ ID CertificateID }

// Name returns "certificate.remove".
func (*RemoveCertificate) Name() string { return "certificate.remove" }

func (o *RemoveCertificate) apply(x *tx) error {
	old, ok := x.t.certificates.get(o.ID.key())
	if !ok {
		return noCertificate(o.ID)
	}
	h, now := HTTPSOf(x.view()), x.stamp.Wall
	if old.Pair != nil && now.Before(old.Pair.NotAfter) && slices.Contains(h.Wanted(o.ID.Tenant, now), o.ID) &&
		len(h.ledger(o.ID.Tenant, now).Issued) >= h.ACME().WeeklyCertificates && o.ID.Tenant != "" {
		return ci.Errorf(ci.Exhausted, "%s would be without HTTPS, because the tenant has used its quota of new certificates for this week; "+
			"upload another one first, or ask an administrator to run `slipway acme set --weekly-certificates`", o.ID.Name)
	}
	x.t.certificates.delete(o.ID.key())
	x.touchRoutes(o.ID)
	x.record(ci.AuditEntry{Tenant: o.ID.Tenant, Before: describePair(o.ID, old.Pair)}, old.Pair != nil)
	return nil
}

func noCertificate(id CertificateID) error {
	id.Name, id.Environment = ci.Cut(id.Name, 300), ci.Cut(id.Environment, 100)
	return ci.FieldErrorf(ci.NotFound, "name", "there is no certificate for %s; see `slipway certificate ls`", id)
}

// WarnCertificate announces, once, that an uploaded certificate is expiring.
type WarnCertificate struct {
	ID          CertificateID
	Fingerprint string
}

// Name returns "certificate.warn".
func (*WarnCertificate) Name() string { return "certificate.warn" }

func (o *WarnCertificate) apply(x *tx) error {
	old, ok := x.t.certificates.get(o.ID.key())
	if !ok || old.Warned || old.Pair == nil || old.Pair.Fingerprint != o.Fingerprint {
		return nil
	}
	c := *old
	c.Warned = true
	x.putCertificate(&c)
	message := "the uploaded certificate expires on " + c.Pair.NotAfter.UTC().Format(time.DateOnly) +
		"; replace it with `slipway certificate add`"
	x.notifyCertificate(o.ID, message, func(n PublicName) bool { return n.Certificate != nil && n.Certificate.ID == o.ID && !n.Order })
	return nil
}
