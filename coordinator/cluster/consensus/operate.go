package consensus

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	// newLeaderTimeout limits the wait for a new leader after a transfer or a restore.
	newLeaderTimeout = 10 * time.Second
	pollInterval     = 20 * time.Millisecond
	removeTimeout    = 15 * time.Second
)

// Transfer moves leadership to the voter whose ID contains ref, or to any voter if ref is empty. It returns
// the new leader's ID.
func (n *Node) Transfer(ctx context.Context, ref string) (leader string, err error) {
	before, ok := n.LeaderID()
	if !ok {
		return "", n.notLeaderError()
	}
	to := ""
	if ref != "" {
		s, err := n.member(ref)
		switch {
		case err != nil:
			return "", err
		case s.Suffrage != raft.Voter:
			return "", ci.FieldErrorf(ci.Conflict, "node", "member %s cannot lead: it is not a voter", s.ID)
		}
		if to = string(s.ID); to == before {
			return to, nil
		}
	}
	if before == n.cfg.ID {
		err = n.transferLocal(ctx, to)
	} else {
		_, err = n.membershipClient(before).Transfer(ctx, &pb.TransferRequest{Node: to})
		err = wire.FromConnect(err)
	}
	if err != nil {
		return "", err
	}
	return n.waitNewLeader(ctx, before)
}

// Transfer implements ClusterPeerService.
func (h clusterPeer) Transfer(ctx context.Context, req *pb.TransferRequest) (*pb.TransferResponse, error) {
	return &pb.TransferResponse{}, h.n.transferLocal(ctx, req.GetNode())
}

func (n *Node) transferLocal(ctx context.Context, to string) error {
	if !n.isRaftLeader() {
		return n.notLeaderError()
	}
	if n.Voters() < 2 {
		return ci.Errorf(ci.Conflict, "cannot transfer leadership: there is no other voter")
	}
	next, err := n.transferTarget(ctx, to)
	if err != nil {
		return err
	}
	if err := n.raft.LeadershipTransferToServer(next.ID, next.Address).Error(); err != nil {
		return ci.Errorf(ci.Unavailable, "cannot let another node lead: %w; this one remains the leader", err)
	}
	return nil
}

// transferTarget returns the voter with this ID or, if id is empty, the voter with the longest log. The voter
// must respond, because Raft accepts no writes while it waits for a frozen target.
func (n *Node) transferTarget(ctx context.Context, id string) (next raft.Server, err error) {
	answers, errs := n.HelloAll(ctx, n.Others())
	last := uint64(0)
	for _, s := range n.servers() {
		h := answers[string(s.ID)]
		if h == nil || s.Suffrage != raft.Voter || id != "" && id != string(s.ID) {
			continue
		}
		if next.ID == "" || h.GetLast() > last {
			next, last = s, h.GetLast()
		}
	}
	switch {
	case next.ID != "":
		return next, nil
	case id != "":
		return next, ci.FieldErrorf(ci.Conflict, "node", "member %s cannot lead: it does not answer: %w", id, errs[id])
	}
	return next, ci.Errorf(ci.Conflict, "cannot transfer leadership: no other voter answers")
}

// waitNewLeader waits until a member other than before is the leader, and returns its ID.
func (n *Node) waitNewLeader(ctx context.Context, before string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, newLeaderTimeout)
	defer cancel()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		if leader, ok := n.LeaderID(); ok && leader != before {
			return leader, nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return "", ci.Errorf(ci.Unavailable, "%s gave up leadership, and there is no new leader yet: %w", before, ctx.Err())
		}
	}
}

// Resign prepares a member for removal and returns its ID. It checks that a quorum would remain, unless force
// is set, and transfers leadership away from the member. It succeeds for a former member, even one that is
// already removed, so that a removal can be repeated.
func (n *Node) Resign(ctx context.Context, ref string, force bool) (string, error) {
	id, err := n.removalTarget(ref, force)
	if err != nil || n.isRemoved(id) || n.addresses()[id] == "" {
		return id, err
	}
	s, err := n.member(id)
	if err != nil {
		return "", err
	}
	if s.Suffrage == raft.Voter && !force {
		if err := n.checkQuorumWithout(ctx, id); err != nil {
			return "", err
		}
	}
	if leader, _ := n.LeaderID(); leader == id {
		if _, err := n.Transfer(ctx, ""); err != nil {
			return "", err
		}
	}
	return id, nil
}

// checkQuorumWithout returns an error if removing a voter would leave no reachable quorum.
func (n *Node) checkQuorumWithout(ctx context.Context, id string) error {
	voters, reachable := 0, 0
	for _, m := range n.Status(ctx).GetMembers() {
		if !m.GetVoter() || m.GetNode() == id {
			continue
		}
		voters++
		if m.GetAnswers() {
			reachable++
		}
	}
	if voters == 0 || reachable < voters/2+1 {
		return ci.Errorf(ci.Conflict, "cannot remove %s: of the %d voters that would be left %d answer, and the cluster would stop; start the others first, or force it", id, voters, reachable)
	}
	return nil
}

// AwaitGone waits until the member has left the Raft configuration. A node does not see its own removal
// there, so for itself it waits until the others refuse it.
func (n *Node) AwaitGone(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		gone := true
		for _, s := range n.servers() {
			gone = gone && string(s.ID) != id
		}
		if !gone && id == n.cfg.ID {
			gone = rejectedByPeers(n.HelloAll(ctx, n.Others()))
		}
		if gone {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ci.Errorf(ci.Unavailable, "%s may not call any more, and is removed from the members as soon as there is a quorum without it: %w", id, ctx.Err())
		}
	}
}

// Entries returns up to limit entries of the local log, starting at index from. If from is 0, it returns the
// latest ones. Entries that were compacted or have not been replicated to this node are omitted.
func (n *Node) Entries(from uint64, limit int) (*pb.ListLogResponse, error) {
	log := n.disk.wal
	first, err := log.FirstIndex()
	last, lerr := log.LastIndex()
	if err := errors.Join(err, lerr); err != nil {
		return nil, ci.Errorf(ci.Internal, "cannot read the log: %w", err)
	}
	res := &pb.ListLogResponse{First: first, Last: last}
	if from == 0 && last >= uint64(limit) {
		from = last - uint64(limit) + 1
	}
	from = max(from, first, 1)
	for i := from; i <= last && len(res.GetEntries()) < limit; i++ {
		var l raft.Log
		if err := log.GetLog(i, &l); errors.Is(err, raft.ErrLogNotFound) {
			break // compacted concurrently
		} else if err != nil {
			return nil, ci.Errorf(ci.Internal, "cannot read entry %d of the log: %w", i, err)
		}
		e, err := entryMessage(&l)
		if err != nil {
			return nil, err
		}
		res.Entries = append(res.Entries, e)
	}
	res.Next = from + uint64(len(res.GetEntries()))
	return res, nil
}

var entryTypes = map[raft.LogType]string{
	raft.LogCommand: "commands", raft.LogNoop: "noop", raft.LogBarrier: "barrier", raft.LogConfiguration: "configuration",
}

func entryMessage(l *raft.Log) (*pb.LogEntry, error) {
	m := &pb.LogEntry{Index: l.Index, Term: l.Term, Type: entryTypes[l.Type], Bytes: int64(len(l.Data))}
	switch l.Type {
	case raft.LogConfiguration:
		data, err := json.Marshal(raft.DecodeConfiguration(l.Data).Servers)
		if err != nil {
			return nil, ci.Errorf(ci.Internal, "cannot show entry %d: %w", l.Index, err)
		}
		m.Commands = append(m.Commands, &pb.LogCommand{Op: "raft.members", Data: string(data)})
	case raft.LogCommand:
		e, err := state.DecodeEntry(l.Data)
		if err != nil {
			return nil, ci.Errorf(ci.Internal, "cannot read entry %d: %w", l.Index, err)
		}
		m.At, m.ClusterSeconds = timestamppb.New(e.Stamp.Wall), time.Duration(e.Stamp.Cluster).Seconds()
		for _, c := range e.Commands {
			data, err := json.Marshal(c.Op)
			if err != nil {
				return nil, ci.Errorf(ci.Internal, "cannot show entry %d: %w", l.Index, err)
			}
			m.Commands = append(m.Commands, &pb.LogCommand{Op: c.Op.Name(), Actor: c.Actor.String(), Key: c.Key, Data: string(data)})
		}
	default: // Raft's internal entries have no content
	}
	return m, nil
}
