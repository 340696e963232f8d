package consensus

import (
	"context"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	// selfCheckInterval is how often a node checks whether it is removed, duplicated or diverged.
	// removalThreshold is the number of consecutive refusals after which it considers itself removed.
	selfCheckInterval = 2 * time.Second
	removalThreshold  = 5
)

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
		"the other coordinators refuse node %s: it was removed from the cluster; to reuse this host, empty %s and join it again", n.cfg.ID, n.cfg.Dir))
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
