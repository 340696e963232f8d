package certificates

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/publicsuffix"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	week = 7 * 24 * time.Hour

	letsEncrypt = "https://acme-v02.api.letsencrypt.org/"
	// letsEncryptBudget leaves 10 of the CA's 50 certificates a week for the coordinators and for a company's other systems.
	letsEncryptBudget = 40
)

// DomainBudget returns how many new certificates all tenants get for one registered domain in seven days. 0 is no limit.
func DomainBudget(settings *state.ACME) int {
	if settings.DomainCertificates == 0 && strings.HasPrefix(settings.Directory, letsEncrypt) {
		return letsEncryptBudget
	}
	return settings.DomainCertificates
}

// registeredDomain returns example.co.uk for shop.example.co.uk.
func registeredDomain(name string) string {
	domain, err := publicsuffix.EffectiveTLDPlusOne(name)
	if err != nil { // the name is a public suffix
		return name
	}
	return domain
}

// budgetFrom returns when the budget of a name's domain allows a new certificate, or the zero time if it does now.
func budgetFrom(h state.HTTPS, id state.CertificateID, now time.Time) (at time.Time, reason string) {
	budget := DomainBudget(h.ACME())
	if budget == 0 || id.Tenant == "" {
		return time.Time{}, ""
	}
	domain := registeredDomain(id.Name)
	issued := h.IssuedUnder(domain, now)
	if len(issued) < budget {
		return time.Time{}, ""
	}
	return issued[len(issued)-budget].Add(week), fmt.Sprintf("the cluster has used its budget of %d new certificates in a week for %s; "+
		"use a wildcard certificate, or ask an administrator to run `slipway acme set --domain-certificates`", budget, domain)
}

// nextOrder is state.HTTPS.NextOrder with the budget of the domain, from which renewals are exempt.
func nextOrder(h state.HTTPS, id state.CertificateID, now time.Time) (at time.Time, quota string) {
	at, quota = h.NextOrder(id, now)
	c := h.Certificate(id)
	if c != nil && c.Pair != nil {
		return at, quota
	}
	free, reason := budgetFrom(h, id, now)
	if free.After(at) {
		return free, reason
	}
	return at, quota
}

// CheckRemoval refuses to remove a certificate in use that the budget of its domain does not allow to replace.
func CheckRemoval(h state.HTTPS, id state.CertificateID, now time.Time) error {
	c := h.Certificate(id)
	valid := c != nil && c.Pair != nil && now.Before(c.Pair.NotAfter)
	if !valid || !slices.Contains(h.Wanted(id.Tenant, now), id) {
		return nil
	}
	_, reason := budgetFrom(h, id, now)
	if reason != "" {
		return ci.Errorf(ci.Exhausted, "%s would be without HTTPS, because %s", id.Name, reason)
	}
	return nil
}
