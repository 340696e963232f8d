package consensus

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestBackoffFactor(t *testing.T) {
	t.Parallel()
	for terms, want := range map[uint64]int{0: 1, 1: 1, 2: 1, 3: 2, 4: 4, 1000: 4} {
		if got := backoffFactor(terms); got != want {
			t.Errorf("after %d terms: factor %d, want %d", terms, got, want)
		}
	}
}

// slowVotes delays the result of each vote, as a starved host does.
type slowVotes struct {
	*raft.InmemTransport
	delay time.Duration
}

func (s slowVotes) RequestVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, res *raft.RequestVoteResponse) error {
	defer func() { <-time.After(s.delay) }()
	return s.InmemTransport.RequestVote(id, to, req, res)
}

// Votes take longer than the longest election timeout of the profile, so no candidate wins
// without backoff.
func TestSlowVotesElectALeader(t *testing.T) {
	t.Parallel()
	const timeout = 100 * time.Millisecond
	ca := authority(t)
	var g group
	var voters raft.Configuration
	for range 3 {
		m := newMember(t)
		m.grouped, m.cfg.Bootstrap = true, false
		m.cfg.Profile = Profile{Heartbeat: timeout, Election: timeout, Lease: timeout, Commit: timeout / 4}
		_, m.inmem = raft.NewInmemTransport("")
		m.cfg.transport = slowVotes{m.inmem, 5 * timeout / 2}
		m.mustStart(t, ca)
		g = append(g, m)
		voters.Servers = append(voters.Servers, raft.Server{ID: raft.ServerID(m.cfg.ID), Address: m.inmem.LocalAddr()})
	}
	g.link(true)
	for _, m := range g {
		// A member that has already received a vote request needs no bootstrap.
		if err := m.node.raft.BootstrapCluster(voters).Error(); err != nil && m == g[0] {
			t.Fatal(err)
		}
	}
	g.leader(t)
}
