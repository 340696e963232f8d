package coordinator

import (
	"context"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/binaries"
	"github.com/slipway-ci/slipway/coordinator/fleet/install"
	joinserver "github.com/slipway-ci/slipway/coordinator/fleet/join"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

// DefaultRejoinWindow is the default of Config.RejoinWindow.
const DefaultRejoinWindow = joinserver.DefaultRejoinWindow

// sharedCredentials returns the part of the node credentials that is the same for all nodes of a role.
func (c *coordinator) sharedCredentials(role pki.Role) (join.Kit, error) {
	cfg := c.cfg
	revision, key, other := c.keys.Get()
	k := join.Kit{GossipKey: key, OtherKey: other, Keys: revision, Store: cfg.storeFor(role)}
	// A new coordinator must reach each listed coordinator. After a recovery, gossip still has the lost ones for a while.
	members := append(c.node.Others(), c.identity.NodeID)
	for _, m := range c.gossip.Members() {
		if m.Meta.Role == string(pki.RoleCoordinator) && (role != pki.RoleCoordinator || slices.Contains(members, m.Meta.NodeID)) {
			k.Seeds = append(k.Seeds, m.Addr)
			k.Coordinators = append(k.Coordinators, join.Address{NodeID: m.Meta.NodeID, Address: m.Meta.NodeAddr, Zone: m.Meta.Zone})
		}
	}
	if role != pki.RoleCoordinator {
		return k, nil
	}
	secret, err := (&pki.Secret{Authority: cfg.Authority, GossipKey: key, Revision: revision}).Encode()
	k.Secret = secret
	return k, err
}

// storeFor returns the object store settings that nodes of a role receive.
func (cfg Config) storeFor(role pki.Role) join.Store {
	s := join.Store{
		Endpoint: cfg.Bucket.Endpoint, Region: cfg.Bucket.Region, Bucket: cfg.Bucket.Bucket,
		Prefix: cfg.Prefix, PathStyle: cfg.Bucket.PathStyle,
	}
	s.Temporary = cfg.AgentSTS && role != pki.RoleCoordinator
	if !cfg.WithholdStoreKeys && !s.Temporary {
		s.AccessKey, s.SecretKey = cfg.Bucket.AccessKey, cfg.Bucket.SecretKey
	}
	return s
}

// checkRemoved returns an error for a removed node, even if its certificate is still valid.
func (c *coordinator) checkRemoved(peer pki.Identity) error {
	return c.store.View().Removed(peer.NodeID)
}

// removedAgentGrace is how long a removed agent's connection stays open, so that the agent receives the
// reason. All its calls are already refused. A coordinator's connection closes immediately, because it
// carries Raft traffic, which has no check per call.
const removedAgentGrace = time.Second

// disconnectRemoved closes the connections of nodes when they are removed, until ctx ends.
func (c *coordinator) disconnectRemoved(ctx context.Context) error {
	w := c.store.Watch()
	defer w.Close()
	var agents <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-w.C():
			changes := w.Changed()
			if !changes.All && len(changes.Nodes) == 0 {
				continue
			}
			c.mux.Expel(func(peer pki.Identity) error {
				if peer.Role == pki.RoleAgent {
					return nil
				}
				return c.checkRemoved(peer)
			})
			if agents == nil {
				agents = time.After(removedAgentGrace)
			}
		case <-agents:
			agents = nil
			c.mux.Expel(c.checkRemoved)
		}
	}
}

// audit returns the function that audits refusals of an action.
func (c *coordinator) audit(action string) func(ctx context.Context, principal, why string) {
	return c.refusals.Audit(action, c.node, c.cfg.Log)
}

// Pin returns the fingerprint of the cluster's CA, for join tokens.
func (c *coordinator) Pin() string { return c.tls.Pin() }

// NodePorts returns the addresses through which hosts can join: this node's first, then those of the other
// live coordinators.
func (c *coordinator) NodePorts() []string {
	out := []string{c.nodeAddr}
	for _, m := range c.gossip.Members() {
		if m.Meta.Role == string(pki.RoleCoordinator) && !slices.Contains(out, m.Meta.NodeAddr) {
			out = append(out, m.Meta.NodeAddr)
		}
	}
	return out
}

// InstallScript returns the URL and the checksum of the script that installs the binary from this node.
func (c *coordinator) InstallScript() (url, sha256 string, err error) {
	_, sum, err := c.installer().Script()
	return install.URL(c.apiURL()), sum, err
}

func (c *coordinator) installer() install.Installer {
	return install.Installer{Others: binaries.Store{Bucket: c.bucket, Root: c.root, View: c.store.View}}
}
