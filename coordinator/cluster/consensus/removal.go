package consensus

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	// selfCheckInterval is how often a node checks whether it is removed, duplicated or diverged.
	// removalThreshold is the number of consecutive refusals after which it considers itself removed.
	selfCheckInterval = 2 * time.Second
	removalThreshold  = 5
)

// reuseAdvice ends the error of a node that cannot be a member again. With only the Raft directory
// deleted, the installer would change nothing, and a first coordinator would try to create the cluster again.
const reuseAdvice = "to reuse this host, delete the coordinator's configuration file and everything in its data_dir, " +
	"and join it again with the line that `slipway cluster token create` prints"

// watchRemoval stops the node if it was permanently removed. The node cannot learn that from the log, because
// the other members disconnect it immediately. It would otherwise request their votes indefinitely.
func (n *Node) watchRemoval(ctx context.Context) {
	tick := time.NewTicker(n.cfg.selfCheckInterval)
	defer tick.Stop()
	for times := 0; times < removalThreshold; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if _, hasLeader := n.LeaderID(); hasLeader || !rejectedByPeers(n.HelloAll(ctx, n.Others())) {
			times = 0
			continue
		}
		times++
	}
	n.fail(ci.Errorf(ci.Forbidden,
		"the other coordinators refuse node %s: it was removed from the cluster; %s", n.cfg.ID, reuseAdvice))
}

// removalTarget finds a current or former coordinator by its ID or a unique part of it. With force, it
// accepts any complete ID: older versions kept no record of the members that they dropped.
func (n *Node) removalTarget(ref string, force bool) (string, error) {
	if n.isRemoved(ref) {
		return ref, nil
	}
	v := n.cfg.Store.View()
	ids := slices.Collect(maps.Keys(n.addresses()))
	for _, m := range n.Dropped() {
		ids = append(ids, m.GetNode())
	}
	for _, node := range v.Nodes() {
		if node.Role == ci.NodeCoordinator && node.Removed == nil && !slices.Contains(ids, node.ID) {
			ids = append(ids, node.ID)
		}
	}
	ids = slices.DeleteFunc(ids, func(id string) bool { return ref == "" || !strings.Contains(id, ref) })
	switch {
	case len(ids) == 1:
		return ids[0], nil
	case len(ids) > 1:
		return "", ci.FieldErrorf(ci.Invalid, "node", "%q matches the IDs of %d members: give more of the ID", ref, len(ids))
	case !id.Valid(ref) || v.Agent(ci.AgentID(ref)) != nil:
		return "", ci.FieldErrorf(ci.NotFound, "node", "there is no member %q; `slipway cluster members` lists them", ref)
	case !force:
		return "", ci.FieldErrorf(ci.NotFound, "node", "there is no member %q, and no record of it; if it was one, --force keeps it out", ref)
	}
	return ref, nil
}

// rejectedByPeers reports whether no peer responded and at least one rejected this node's certificate. It
// matches the error text, because crypto/tls exports no type for it. An expired certificate or an unknown CA
// causes a different alert.
func rejectedByPeers(answers map[string]*pb.HelloResponse, errs map[string]error) bool {
	if len(answers) > 0 {
		return false
	}
	for _, err := range errs {
		if strings.Contains(err.Error(), "remote error: tls: bad certificate") {
			return true
		}
	}
	return false
}
