package dispatch

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	// maxConcurrentRenewals limits concurrent renewals, because this node signs a certificate for each.
	maxConcurrentRenewals = 16
	renewalTimeout        = 30 * time.Second
	// maxBehindListed limits the result of Behind, which is shown to operators.
	maxBehindListed = 10
)

// withOlderKeys returns the streams of agents whose keys are older than a revision.
func (h *hub) withOlderKeys(revision uint64) (all []*stream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, st := range h.streams {
		if st.keyRevision.Load() < revision {
			all = append(all, st)
		}
	}
	return all
}

// Behind returns the IDs of up to ten agents that are connected to this node and do not have the keys of a
// revision yet.
func (s *Service) Behind(revision uint64) []string {
	var names []string
	for _, st := range s.hub.withOlderKeys(revision) {
		if len(names) < maxBehindListed {
			names = append(names, string(st.agent))
		}
	}
	return names
}

// RenewKits orders the agents that are connected to this node and lack the keys of a revision to renew their
// node credentials. The next call retries the agents that fail.
func (s *Service) RenewKits(ctx context.Context, revision uint64) {
	var g errgroup.Group
	g.SetLimit(maxConcurrentRenewals)
	for _, st := range s.hub.withOlderKeys(revision) {
		g.Go(func() error {
			_, err := checkAnswer(s.orderLocal(ctx, st, &pb.AgentOrder{Kind: orders.Renew.Name()}, renewalTimeout))
			if err != nil {
				if ci.KindOf(err) != ci.Canceled {
					s.cfg.Log.WarnContext(ctx, "an agent did not get its new keys; trying again", "agent", st.agent, "error", err)
				}
				return nil
			}
			st.keyRevision.Store(revision)
			return nil
		})
	}
	_ = g.Wait() // errors are logged above
}
