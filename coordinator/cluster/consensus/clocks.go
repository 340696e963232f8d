package consensus

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/cluster/clocks"
)

// clockMessage returns this node's time, and that of the nodes that it has recently heard itself.
func (n *Node) clockMessage() map[string]*timestamppb.Timestamp {
	if n.cfg.Clocks == nil {
		return nil
	}
	now := time.Now()
	message := map[string]*timestamppb.Timestamp{}
	for node, wall := range n.cfg.Clocks.ToRelay(now) {
		message[node] = timestamppb.New(wall)
	}
	message[n.cfg.ID] = timestamppb.New(now)
	return message
}

// recordClocks must be called as soon as a member's clockMessage has arrived.
func (n *Node) recordClocks(member string, message map[string]*timestamppb.Timestamp) {
	for node, wall := range message {
		source := clocks.Relayed
		if node == member {
			source = clocks.Direct
		}
		n.cfg.Clocks.Add(node, wall.AsTime(), source)
	}
}
