package agent

import (
	"encoding/json"
	"time"

	"github.com/slipway-ci/slipway/agent/fleet/session"
	"github.com/slipway-ci/slipway/agent/hosting/metricstore"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
)

// serviceMetrics answers a query for the metrics of this host's services.
func (a *agent) serviceMetrics(order session.Order) (session.Answer, error) {
	var q telemetry.Query
	if err := json.Unmarshal(order.Console, &q); err != nil {
		return session.Answer{}, ci.Errorf(ci.Invalid, "cannot decode the metrics query: %w", err)
	}
	answer, err := metricstore.Store(a.proxy.MetricsDir()).Query(time.Now(), q)
	if err != nil {
		return session.Answer{}, err
	}
	data, err := json.Marshal(answer)
	return session.Answer{Console: data}, err
}
