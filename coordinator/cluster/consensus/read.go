package consensus

import (
	"context"
	"errors"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// CatchUp is a linearizable read barrier that writes nothing: when it returns nil, the local state has
// everything that was committed before the call. Concurrent calls share one request to the leader. It waits
// for an election, but fails immediately once that is overdue.
func (n *Node) CatchUp(ctx context.Context) error {
	var out outcome
	n.Patiently(ctx, func() bool {
		var err error
		out, err = n.reads.Do(ctx, struct{}{}, 0)
		if err != nil {
			out.err = ci.Errorf(ci.Unavailable, "the leader has not confirmed its state: %w", err)
		}
		return out.err == nil || n.knownLeader.absentFor() > n.cfg.leaderWait
	})
	if out.err != nil {
		return out.err
	}
	return n.WaitApplied(ctx, out.index)
}

// sendReads returns the index that a batch of reads must wait for. All of them began before this call.
func (n *Node) sendReads(ctx context.Context, reads []struct{}) []outcome {
	index, err := n.readIndex(ctx)
	return slices.Repeat([]outcome{{index: index, err: err}}, len(reads))
}

func (n *Node) readIndex(ctx context.Context) (uint64, error) {
	leader, _ := n.refreshLeader()
	switch leader {
	case "":
		return 0, n.notLeaderError()
	case n.cfg.ID:
		return n.confirmedIndex(ctx, nil)
	}
	ctx, done := n.WhileLeads(ctx, leader)
	defer done()
	reader := &pb.ReadBarrier{Node: n.cfg.ID, Term: n.raft.CurrentTerm()}
	res, err := n.askHello(ctx, leader, &pb.HelloRequest{Brief: true, Read: reader})
	return res.GetStateIndex(), err
}

// confirmedIndex returns the last committed command, after it has checked that no later leader was elected
// before the read began. reader is nil for the leader's own reads.
func (n *Node) confirmedIndex(ctx context.Context, reader *pb.ReadBarrier) (uint64, error) {
	// Before its term begins, a new leader does not know what its predecessor has committed.
	current, _ := n.terms.get()
	if current == nil || n.raft.CurrentTerm() != current.number {
		return 0, n.notLeaderError()
	}
	index, err := n.lastCommittedCommand()
	if err != nil {
		return 0, err
	}
	others, needed := unconfirmedVoters(n.servers(), n.cfg.ID, current.number, reader)
	if needed > 0 && !n.confirmTerm(ctx, current.number, others, needed) {
		return 0, n.notLeaderError()
	}
	return index, nil
}

// lastCommittedCommand can be ahead of the leader's state, because a follower may apply and show an entry first.
func (n *Node) lastCommittedCommand() (uint64, error) {
	for index := n.raft.CommitIndex(); index > n.Index(); index-- {
		var entry raft.Log
		err := n.disk.wal.GetLog(index, &entry)
		if errors.Is(err, raft.ErrLogNotFound) {
			break // it is in a snapshot, so the state has it
		}
		if err != nil {
			return 0, ci.Errorf(ci.Unavailable, "cannot read entry %d of the log: %w", index, err)
		}
		if entry.Type == raft.LogCommand {
			return index, nil
		}
	}
	return n.Index(), nil
}

// unconfirmedVoters returns the voters that may be in a later term, and how many of them must deny that for a majority.
func unconfirmedVoters(servers []raft.Server, leader string, term uint64, reader *pb.ReadBarrier) (others []string, needed int) {
	confirmed := 0
	for _, server := range servers {
		id := string(server.ID)
		switch {
		case server.Suffrage != raft.Voter:
		case id == leader, id == reader.GetNode() && reader.GetTerm() <= term:
			confirmed++
		default:
			others = append(others, id)
		}
	}
	majority := (confirmed+len(others))/2 + 1
	return others, majority - confirmed
}

// confirmTerm reports whether at least needed of the voters are in no later term.
func (n *Node) confirmTerm(ctx context.Context, term uint64, voters []string, needed int) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan bool, len(voters))
	for _, voter := range voters {
		started := n.tasks.Go("confirm term", func(context.Context) {
			res, err := n.askHello(ctx, voter, &pb.HelloRequest{Brief: true})
			answers <- err == nil && res.GetTerm() <= term
		})
		if !started {
			return false
		}
	}
	for range voters {
		confirmed := <-answers
		if confirmed {
			needed--
		}
		if needed == 0 {
			return true
		}
	}
	return false
}
