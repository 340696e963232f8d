package consensus

import (
	"context"
	"slices"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Behind lists the nodes that do not have the keys of a revision yet. The first list has reachable
// coordinators, and the second has unreachable coordinators and agents. Both are empty once all nodes have
// the keys.
func (n *Node) Behind(ctx context.Context, revision uint64) (reachable, others []string) {
	answers, errs := n.HelloAll(ctx, n.Others())
	answers[n.cfg.ID] = n.hello()
	return withOlderKeys(answers, errs, revision)
}

func withOlderKeys(answers map[string]*pb.HelloResponse, errs map[string]error, revision uint64) (reachable, others []string) {
	for id, h := range answers {
		if h.GetKeys() != revision {
			reachable = append(reachable, "coordinator "+id)
		}
		for _, agent := range h.GetBehind() {
			others = append(others, "agent "+agent)
		}
	}
	for id := range errs {
		others = append(others, "coordinator "+id+", which does not answer")
	}
	slices.Sort(reachable)
	slices.Sort(others)
	return reachable, others
}
