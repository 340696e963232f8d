package metrics

import (
	"time"

	"github.com/slipway-ci/slipway/coordinator/network/certificates"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/cluster/memberhealth"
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
func certificateGauges(v *state.View, own []memberhealth.Certificate, t totals) {
	now := time.Now()
	count := func(c *certificates.Status) {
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
	for _, c := range certificates.InUse(v, now) {
		count(c)
	}
	for _, c := range own {
		status := &certificates.Status{State: certificates.Valid, NotAfter: c.NotAfter}
		switch {
		case now.After(c.NotAfter):
			status.State = certificates.Expired
		case c.Due(now):
			status.State = certificates.Expiring
		}
		count(status)
	}
}
