package coordinator

import (
	"github.com/slipway-ci/slipway/coordinator/notify"
	"github.com/slipway-ci/slipway/shared/ci"
)

// notifier returns the sender of webhooks and Slack messages for one term.
func (c *coordinator) notifier() *notify.Sender {
	return notify.New(notify.Config{
		Store: c.store, Proposer: c.node, Now: c.node.Now, Archived: c.archive.Archive.Run, Secret: c.vault.Value,
		RunURL: func(run ci.RunID) string { return c.publicURL() + "/runs/" + string(run) },
		ServiceURL: func(environment, name string) string {
			return c.publicURL() + "/services/" + name + "/environments/" + environment
		},
		AllowNetworks: c.cfg.NotifyAllowNetworks,
	})
}
