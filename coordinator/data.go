package coordinator

import (
	"context"
	"encoding/json"
	"time"

	"github.com/slipway-ci/slipway/coordinator/internal/backups"
	"github.com/slipway-ci/slipway/coordinator/internal/databases"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/logpath"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// keepDatabases runs on the leader.
func (c *coordinator) keepDatabases(ctx context.Context) error {
	return (&databases.Leader{Store: c.store, Proposer: c.node, Seal: c.vault.Seal, Log: c.cfg.Log}).Run(ctx)
}

// keepBackups runs on the leader.
func (c *coordinator) keepBackups(ctx context.Context) error {
	return (&backups.Leader{
		Store: c.store, Proposer: c.node, Vault: c.vault, Bucket: c.bucket, Prefix: logpath.Backups(c.root),
		Order: c.orderTransfer, Now: c.node.Now, Log: c.cfg.Log,
	}).Run(ctx)
}

func (c *coordinator) orderTransfer(ctx context.Context, agent ci.AgentID, order *service.TransferOrder) (*service.TransferStatus, error) {
	const grace = 15 * time.Second
	data, err := json.Marshal(order)
	if err != nil {
		return nil, err
	}
	answer, err := c.dispatch.Order(ctx, agent, &pb.AgentOrder{Kind: "transfer", Console: data}, order.Wait+grace)
	if err != nil {
		return nil, err
	}
	status := &service.TransferStatus{}
	if err := json.Unmarshal(answer.GetConsole(), status); err != nil {
		return nil, ci.Errorf(ci.Invalid, "cannot decode the answer of agent %s: %w", agent, err)
	}
	return status, nil
}
