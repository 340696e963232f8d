package api

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestReservedDomains(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.as("sue", ci.RoleAdmin, "shop")
	b.answer("ada", "DomainService/ReserveDomain", `{"tenant":"shop","domain":"Shop.Test."}`, `"domain":"shop.test"`)
	b.answer("ada", "DomainService/ReserveDomain", `{"tenant":"default","domain":"other.test"}`, "other.test")
	if body := b.answer("sue", "DomainService/ListDomains", `{}`, "shop.test"); strings.Contains(body, "other.test") {
		t.Errorf("a tenant sees another's domain: %s", body)
	}
	b.answer("ada", "DomainService/ReleaseDomain", `{"domain":"shop.test"}`, "{}")
	b.answer("ada", "DomainService/ReleaseDomain", `{"domain":"shop.test"}`, "is not reserved")
	b.answer("sue", "AdminService/ListAudit", `{}`, "domain.reserve", "domain.release")
}
