package dispatch

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/service"
)

// OrderTransfer asks an agent about a backup or restore.
func (s *Service) OrderTransfer(ctx context.Context, agent ci.AgentID, order *service.TransferOrder) (*service.TransferStatus, error) {
	const grace = 15 * time.Second
	status, err := orders.Transfer.Send(ctx, s, agent, *order, order.Wait+grace)
	if err != nil {
		return nil, err
	}
	return &status, nil
}
