package consensus

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// A removed node stops with an error. A node that is only partitioned keeps running.
func TestARemovedNodeEnds(t *testing.T) {
	t.Parallel()
	g, _ := three(t, false)
	leader := g.leader(t)
	out, other := g.without(leader)[0], g.without(leader)[1]
	refuse := func(peer pki.Identity) error {
		if peer.NodeID == out.cfg.ID {
			return errors.New("removed")
		}
		return nil
	}
	for _, m := range []*member{leader, other} {
		m.cfg.TLS.Refuse(refuse)
		m.mux.Expel(refuse)
	}
	if err := leader.node.raft.RemoveServer(raft.ServerID(out.cfg.ID), 0, deadline).Error(); err != nil {
		t.Fatal(err)
	}
	select {
	case <-out.node.failed:
		if ci.KindOf(out.node.failure) != ci.Forbidden {
			t.Errorf("ended by %v", out.node.failure)
		}
	case <-soon(t).Done():
		t.Error("it goes on")
	}
	leader.propose(t, "after")
}

func TestShutOut(t *testing.T) {
	t.Parallel()
	refused, away := errors.New("unavailable: remote error: tls: bad certificate"), errors.New("connection refused")
	hello := map[string]*pb.HelloResponse{"a": {}}
	for name, c := range map[string]struct {
		answers map[string]*pb.HelloResponse
		errs    map[string]error
		want    bool
	}{
		"alone":                   {nil, nil, false},
		"nobody is there":         {nil, map[string]error{"a": away, "b": away}, false},
		"one refuses":             {nil, map[string]error{"a": away, "b": refused}, true},
		"one refuses, one speaks": {hello, map[string]error{"b": refused}, false},
		"expired":                 {nil, map[string]error{"a": errors.New("remote error: tls: expired certificate")}, false},
	} {
		if got := rejectedByPeers(c.answers, c.errs); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
