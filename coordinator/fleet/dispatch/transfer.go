package dispatch

import (
	"context"
	"encoding/json"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// OrderTransfer asks an agent about a backup or restore.
func (s *Service) OrderTransfer(ctx context.Context, agent ci.AgentID, order *service.TransferOrder) (*service.TransferStatus, error) {
	const grace = 15 * time.Second
	data, err := json.Marshal(order)
	if err != nil {
		return nil, err
	}
	answer, err := s.Order(ctx, agent, &pb.AgentOrder{Kind: "transfer", Console: data}, order.Wait+grace)
	if err != nil {
		return nil, err
	}
	status := &service.TransferStatus{}
	if err := json.Unmarshal(answer.GetConsole(), status); err != nil {
		return nil, ci.Errorf(ci.Invalid, "cannot decode the answer of agent %s: %w", agent, err)
	}
	return status, nil
}
