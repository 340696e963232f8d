package coordinator

import (
	"context"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/cluster/bootstrap"
	"github.com/slipway-ci/slipway/coordinator/cluster/epochs"
	"github.com/slipway-ci/slipway/coordinator/identity/auth"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// startupTimeout is how long `systemctl start` waits for a leader.
const startupTimeout = 10 * time.Second

// firstStart prepares the cluster and reports that the node is ready.
func (c *coordinator) firstStart(ctx context.Context) error {
	if err := c.starter().Start(ctx); err != nil {
		return ignoreIfStopping(ctx, err)
	}
	close(c.started)
	if c.cfg.Ready != nil {
		c.cfg.Ready(Info{
			Node: c.identity.NodeID, Cluster: c.identity.Cluster,
			Listen: c.apiLn.Addr().String(), URL: c.apiURL(), NodeAddr: c.mux.Addr().String(), Gossip: c.gossip.Addr(),
			TokenFile: c.cfg.tokenFile(),
		})
	}
	return nil
}

func (c *coordinator) starter() bootstrap.Starter {
	return bootstrap.Starter{
		Node: c.node, Store: c.store, Authority: c.cfg.Authority, Expect: c.cfg.BootstrapExpect,
		TokenFile: c.cfg.tokenFile(), Hash: auth.Hash, Grants: c.cfg.InitialGrants, Log: c.cfg.Log,
	}
}

func (c *coordinator) marker() bootstrap.Marker {
	return bootstrap.Marker{Bucket: c.bucket, Key: c.key("cluster.json"), Root: c.root, Cluster: c.identity.Cluster, Log: c.cfg.Log}
}

func (c *coordinator) epochs() epochs.History {
	return epochs.History{Bucket: c.bucket, Prefix: c.key("epochs/"), Log: c.cfg.Log}
}

// recordEpoch runs once in each of the leader's terms. A restore or recovery begins a new term.
func (c *coordinator) recordEpoch(ctx context.Context) error {
	c.epochs().Record(ctx, c.store.View().Cluster().Epoch)
	<-ctx.Done()
	return nil
}

// checkStore verifies, once there is a leader, that the bucket belongs to this cluster.
func (c *coordinator) checkStore(ctx context.Context) error {
	if err := c.node.WaitLeader(ctx); err != nil {
		return ignoreIfStopping(ctx, err)
	}
	err := c.marker().Check(ctx, func() []string { return append(c.node.Others(), c.identity.NodeID) })
	if err == nil && ctx.Err() == nil {
		c.saveBucketLocation()
	}
	return err
}

// key returns the key of a cluster-wide object in the bucket.
func (c *coordinator) key(name string) string {
	return strings.TrimPrefix(c.root, logpath.Scheme+c.cfg.Bucket.Bucket+"/") + "/" + name
}

// ignoreIfStopping returns err, or nil if the node is shutting down.
func ignoreIfStopping(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}
