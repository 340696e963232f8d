package consensus

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/coordinator/cluster/membership"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// bootstrapInterval is the time between bootstrap attempts.
const bootstrapInterval = 300 * time.Millisecond

// runBootstrap runs until a node without state is part of a cluster. Either it bootstraps one with other new
// nodes, or a leader adds it.
func (n *Node) runBootstrap(ctx context.Context) {
	lastLogged := ""
	for !n.HasState() && ctx.Err() == nil {
		why, err := n.tryBootstrap(ctx)
		if err != nil && ctx.Err() == nil {
			why = err.Error()
		}
		if why != lastLogged && !n.HasState() {
			lastLogged = why
			n.cfg.Log.Info("not a member of a cluster yet", "node", n.cfg.ID, "why", why)
		}
		timer := time.NewTimer(bootstrapInterval)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
		}
	}
}

// tryBootstrap queries the discovered coordinators, and bootstraps the cluster if membership.Bootstrap
// selects this node. Otherwise it returns the reason to wait.
func (n *Node) tryBootstrap(ctx context.Context) (why string, err error) {
	at := map[string]string{n.cfg.ID: n.cfg.Addr}
	var ids []string
	for _, s := range n.discovered() {
		at[s.ID] = s.Addr
		ids = append(ids, s.ID)
	}
	answers, errs := n.HelloAll(ctx, ids)
	var others []membership.Peer
	for id, h := range answers {
		others = append(others, peer(h, at[id]))
	}
	plan := membership.Bootstrap(peer(n.hello(), n.cfg.Addr), others, n.cfg.Expect)
	if plan.Step != membership.Propose {
		for id, err := range errs {
			plan.Why += fmt.Sprintf("; %s does not answer: %v", id, err)
		}
		if n.cfg.Rejection != nil {
			if cause := n.cfg.Rejection(); cause != "" {
				return cause + "; " + plan.Why, nil
			}
		}
		return plan.Why, nil
	}
	return "", n.bootstrapCluster(ctx, plan.Set)
}

func peer(h *pb.HelloResponse, addr string) membership.Peer {
	return membership.Peer{
		ID: h.GetNode(), Addr: addr, Zone: h.GetZone(),
		HasState: h.GetHasState(), Expect: int(h.GetExpect()), Promised: h.GetPromised(),
	}
}

// discovered returns the other coordinators that gossip lists.
func (n *Node) discovered() []Seen {
	if n.cfg.Seen == nil {
		return nil
	}
	var others []Seen
	for _, s := range n.cfg.Seen() {
		if s.ID != n.cfg.ID && s.Addr != "" {
			others = append(others, s)
		}
	}
	return others
}

// bootstrapCluster collects a promise from every node in set, starting with this one, and creates a cluster
// with them as voters.
func (n *Node) bootstrapCluster(ctx context.Context, set []membership.Peer) error {
	if granted, why, err := n.promiseTo(ctx, n.cfg.ID); err != nil || !granted {
		return errors.Join(err, promiseRefused(n.cfg.ID, why))
	}
	var servers []raft.Server
	var ids []string
	for _, p := range set {
		servers = append(servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Addr)})
		ids = append(ids, p.ID)
		if p.ID == n.cfg.ID {
			continue
		}
		if err := n.requestPromise(ctx, p.ID); err != nil {
			return err
		}
	}
	if n.cfg.Claim != nil {
		if err := n.cfg.Claim(ctx, ids); err != nil {
			if ci.KindOf(err) == ci.Conflict {
				n.fail(err)
			}
			return err
		}
	}
	// Hold the lock, so that any later request for a promise finds a node with state.
	n.promise.mu.Lock()
	defer n.promise.mu.Unlock()
	if to := n.promise.candidate(); to != n.cfg.ID {
		return promiseRefused(n.cfg.ID, "it has promised "+to+" meanwhile")
	}
	if err := n.raft.BootstrapCluster(raft.Configuration{Servers: servers}).Error(); err != nil {
		return ci.Errorf(ci.Unavailable, "cannot bootstrap the cluster: %w", err)
	}
	n.cfg.Log.Info("bootstrapped the cluster", "cluster", n.cfg.ClusterID, "voters", ids)
	return nil
}

// requestPromise obtains another node's promise. A node that has promised a rival candidate can switch only
// after the rival has yielded. After a refusal, requestPromise therefore asks the rival, and then the node
// again.
func (n *Node) requestPromise(ctx context.Context, node string) error {
	why := ""
	for _, target := range []string{node, "", node} {
		callCtx, cancel := context.WithTimeout(ctx, 2*helloTimeout)
		if target == "" {
			target = n.promisedBy(callCtx, node)
		}
		if target == "" || target == n.cfg.ID {
			cancel()
			break
		}
		res, err := n.membershipClient(target).Promise(callCtx, &pb.PromiseRequest{Candidate: n.cfg.ID})
		cancel()
		switch {
		case err != nil:
			return ci.Errorf(ci.Unavailable, "cannot ask %s for its bootstrap promise: %w", target, err)
		case target == node && res.GetGranted():
			return nil
		}
		why = res.GetWhy()
	}
	return promiseRefused(node, why)
}

// promisedBy returns the candidate that has another node's promise, or "".
func (n *Node) promisedBy(ctx context.Context, node string) string {
	h, err := n.Hello(ctx, node)
	if err != nil {
		return ""
	}
	return h.GetPromised()
}

func promiseRefused(node, why string) error {
	if why == "" {
		return nil
	}
	return ci.Errorf(ci.Unavailable, "%s does not let this node create the cluster: %s; if the node that it waits for is permanently lost, remove the file %q in the raft directories of all nodes, and start them again", node, why, promiseFile)
}
