package agent

import (
	"context"
	"encoding/json"

	"github.com/slipway-ci/slipway/agent/fleet/session"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// stepServiceLog answers a logpath.ServiceLogQuery.
func (o orders) stepServiceLog(ctx context.Context, order session.Order) (session.Answer, error) {
	var q logpath.ServiceLogQuery
	if err := json.Unmarshal(order.Console, &q); err != nil {
		return session.Answer{}, ci.Errorf(ci.Invalid, "cannot decode the query: %w", err)
	}
	page, err := o.sup.ServiceLog(ctx, q)
	if err != nil {
		return session.Answer{}, err
	}
	data, err := json.Marshal(page)
	return session.Answer{Console: data}, err
}
