package metrics

import (
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/metric"
)

// notificationWindow limits how long a failure counts. One whose receiver is gone can never be delivered.
const notificationWindow = 24 * time.Hour

var undelivered = metric.NewGauge("slipway_notifications_undelivered",
	"Notifications whose last attempt failed within a day, by their state.", "tenant", "state")

func notifications(v *state.View, t totals) {
	for _, n := range state.UndeliveredNotifications(v) {
		if v.Stamp().Cluster.Sub(n.Due) < notificationWindow {
			t.add(undelivered, 1, string(n.Tenant), string(n.State))
		}
	}
}
