package coordinator

import (
	"fmt"

	"github.com/slipway-ci/slipway/coordinator/runs/notify"
	"github.com/slipway-ci/slipway/shared/ci"
)

// notifier returns the sender of webhooks and Slack messages for one term.
func (c *coordinator) notifier() *notify.Sender {
	return notify.New(notify.Config{
		Store: c.store, Proposer: c.node, Now: c.node.Now, Archived: c.archive.Archive.Run, Secret: c.vault.Value,
		LinkSecret: c.vault.LinkValue,
		ReadLog:    c.logs.read,
		RunURL:     func(run ci.RunID) string { return c.publicURL() + "/runs/" + string(run) },
		ServiceURL: func(environment, name string) string {
			if environment == "" {
				return c.publicURL() + "/services/" + name
			}
			return c.publicURL() + "/services/" + name + "/environments/" + environment
		},
		PromotionURL: func(id string) string { return c.publicURL() + "/promotions/" + id },
		PullURL: func(link ci.RepoID, number int) string {
			if number == 0 {
				return c.publicURL() + "/pulls"
			}
			return fmt.Sprintf("%s/pulls/%s/%d", c.publicURL(), link, number)
		},
		AllowNetworks: c.cfg.NotifyAllowNetworks,
	})
}
