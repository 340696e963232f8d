package agent

import (
	"context"
	"encoding/json"

	"github.com/slipway-ci/slipway/agent/fleet/session"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// transfer answers an order about a backup or restore.
func (a *agent) transfer(ctx context.Context, order session.Order) (session.Answer, error) {
	var req service.TransferOrder
	if err := json.Unmarshal(order.Console, &req); err != nil {
		return session.Answer{}, ci.Errorf(ci.Invalid, "cannot decode the transfer order: %w", err)
	}
	status, err := a.instances.Transfer(ctx, &req)
	if err != nil {
		return session.Answer{}, err
	}
	data, err := json.Marshal(status)
	return session.Answer{Console: data}, err
}
