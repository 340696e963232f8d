package certificates

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestTenantsShareTheBudgetOfADomain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.do(&state.SetACME{ACME: &state.ACME{Directory: "https://ca.test", WeeklyCertificates: 5, DomainCertificates: 2}})
		c.do(&state.CreateTenant{Tenant: ci.Tenant{ID: "bank"}}, &state.CreateTenant{Tenant: ci.Tenant{ID: "late"}})
		c.deploy("bank", automatic("a.example.co.uk", "b.eu.example.co.uk"))
		c.lead(time.Minute)
		c.deploy("late", automatic("c.example.co.uk", "other.co.uk"))
		c.lead(time.Minute)
		id := func(tenant ci.TenantID, name string) state.CertificateID {
			return state.CertificateID{Tenant: tenant, Environment: "prod", Name: name}
		}
		status := func(name string) *Status {
			return StatusOf(state.HTTPSOf(c.Store.View()), id("late", name), true, time.Now())
		}
		if got := status("c.example.co.uk"); got.State != Pending || !strings.Contains(got.Problem, "in a week for example.co.uk") {
			t.Errorf("beyond the budget: %+v", got)
		}
		if got := status("other.co.uk"); got.State != Valid {
			t.Errorf("another domain: %+v", got)
		}
		err := CheckRemoval(state.HTTPSOf(c.Store.View()), id("bank", "a.example.co.uk"), time.Now())
		if ci.KindOf(err) != ci.Exhausted {
			t.Errorf("the removal of a certificate that cannot be replaced: %v", err)
		}
		c.lead(week)
		if got := status("c.example.co.uk"); got.State != Valid {
			t.Errorf("after a week: %+v", got)
		}
	})
}

func TestOnlyLetsEncryptHasADefaultBudget(t *testing.T) {
	t.Parallel()
	for directory, want := range map[string]int{letsEncrypt + "directory": 40, "https://ca.example.com/directory": 0} {
		if got := DomainBudget(&state.ACME{Directory: directory}); got != want {
			t.Errorf("%s: got %d, want %d", directory, got, want)
		}
	}
}
