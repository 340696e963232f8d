package metrics

import (
	"time"

	"github.com/slipway-ci/slipway/coordinator/internal/network/certificates"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/metric"
)

var (
	certificatesByState = metric.NewGauge("slipway_certificates",
		"Certificates that public names use or wait for, by state.", "tenant", "environment", "state")
	certificateExpiry = metric.NewGauge("slipway_certificate_expiry_seconds",
		"Time until the first certificate in use expires.", "tenant", "environment")
	failingOrders = metric.NewGauge("slipway_certificate_orders_failing",
		"Automatic certificates whose last order failed or that wait for quota.", "tenant", "environment")
)

// certificateGauges reports the certificates of environments without a tenant, and those of the coordinators also without an environment.
func certificateGauges(v *state.View, t totals) {
	now, seen := time.Now(), map[state.CertificateID]bool{}
	count := func(c *certificates.Status) {
		if c == nil || seen[c.ID] {
			return
		}
		seen[c.ID] = true
		tenant, env := string(c.ID.Tenant), c.ID.Environment
		t.add(certificatesByState, 1, tenant, env, c.State)
		t.add(failingOrders, one(c.Problem != ""), tenant, env)
		if c.NotAfter.IsZero() {
			return
		}
		s, left := series{certificateExpiry, tenant + labelSeparator + env}, c.NotAfter.Sub(now).Seconds()
		if first, ok := t[s]; !ok || left < first {
			t[s] = left
		}
	}
	for _, c := range certificates.Coordinators(v, now) {
		count(c)
	}
	for _, s := range v.Services() {
		for _, n := range certificates.NamesOf(v, s, now) {
			count(n.Serving)
			count(n.Ordered)
		}
	}
}
