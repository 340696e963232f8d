package coordinator

import "context"

// seeds returns the gossip addresses to join through: where the other coordinators were last
// seen, and the configured ones.
func (c *coordinator) seeds() []string {
	var configured []string
	if c.cfg.Seeds != nil {
		configured = c.cfg.Seeds()
	}
	return c.addresses.Seeds(configured, c.gossip.Members(), c.identity.NodeID)
}

// saveAddresses persists the other coordinators' addresses for the next start, until ctx ends.
func (c *coordinator) saveAddresses(ctx context.Context) error {
	return c.addresses.Follow(ctx, c.gossip, c.identity.NodeID, c.cfg.Log)
}
