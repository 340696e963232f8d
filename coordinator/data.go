package coordinator

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/data/backups"
	"github.com/slipway-ci/slipway/coordinator/data/databases"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// reconcileDatabases runs on the leader.
func (c *coordinator) reconcileDatabases(ctx context.Context) error {
	return (&databases.Leader{Store: c.store, Proposer: c.node, Seal: c.vault.Seal, Log: c.cfg.Log}).Run(ctx, c.loops)
}

// reconcileBackups runs on the leader.
func (c *coordinator) reconcileBackups(ctx context.Context) error {
	return (&backups.Leader{
		Store: c.store, Proposer: c.node, Vault: c.vault, Bucket: c.bucket, Prefix: logpath.Backups(c.root),
		Order: c.dispatch.OrderTransfer, Now: c.node.Now, Log: c.cfg.Log,
	}).Run(ctx, c.loops)
}
