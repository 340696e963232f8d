package consensus

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/version"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	// maxChecksums is how many recent checksums a member reports. Members are at different entries, so one is
	// not enough.
	maxChecksums = 16
	// divergenceThreshold is how many consecutive checks must find this member diverged before it leaves. The
	// delay lets the other members observe the divergence.
	divergenceThreshold = 3
	removeSelfTimeout   = 5 * time.Second
	// divergedNote is the prefix of a diverged member's removal note.
	divergedNote = "its state was not that of the majority" // released nodes match this text
)

// checksums holds the recent state hashes that members compare to detect divergence.
type checksums struct {
	mu       sync.Mutex
	began    time.Time // when the checks started
	last     []state.Sum
	diverged map[string]struct{} // members found diverged since the start

	agreed     bool // this node has matched the majority at least once since the start
	mismatches int  // consecutive checks in which it has not
}

func (s *checksums) add(sum state.Sum) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = append(s.last, sum)
	s.last = slices.Clone(s.last[max(0, len(s.last)-maxChecksums):])
}

func (s *checksums) message() (out []*pb.StateSum) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, sum := range s.last {
		out = append(out, &pb.StateSum{Index: sum.Index, Hash: sum.Hash[:]})
	}
	return out
}

func (s *checksums) markDiverged(ids []string) (fresh []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		if _, known := s.diverged[id]; !known {
			fresh = append(fresh, id)
			if s.diverged == nil {
				s.diverged = map[string]struct{}{}
			}
			s.diverged[id] = struct{}{}
		}
	}
	return fresh
}

// recordResult records this node's result in the comparison at an entry, and reports whether it must leave. A
// node that has never matched the majority since its start stays: if an upgrade changes how entries apply,
// each member switches rules at a different entry, and none is at fault.
func (s *checksums) recordResult(own []*pb.StateSum, at uint64, diverged bool) (leave bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !diverged {
		s.mismatches = 0
		s.agreed = s.agreed || slices.ContainsFunc(own, func(sum *pb.StateSum) bool { return sum.GetIndex() == at })
		return false
	}
	if s.agreed {
		s.mismatches++
	}
	return s.mismatches >= divergenceThreshold
}

// Astray returns how many members have diverged from the majority's state since this process started. It
// includes members that removed themselves before this node detected their divergence.
func (n *Node) Astray() int {
	n.checksums.mu.Lock()
	defer n.checksums.mu.Unlock()
	all := len(n.checksums.diverged)
	for _, node := range n.cfg.Store.View().Nodes() {
		_, known := n.checksums.diverged[node.ID]
		if r := node.Removed; !known && r != nil && strings.HasPrefix(r.Note, divergedNote) && r.At.After(n.checksums.began) {
			all++
		}
	}
	return all
}

// watchDivergence computes checksums of the local state and compares them with the other members'. If this
// node has diverged from the majority, it permanently leaves the cluster.
func (n *Node) watchDivergence(ctx context.Context) {
	n.checksums.mu.Lock()
	n.checksums.began = time.Now()
	n.checksums.mu.Unlock()
	if !n.awaitRecovery(ctx) { // the first checksum hashes every row
		return
	}
	tick := time.NewTicker(n.cfg.selfCheckInterval)
	defer tick.Stop()
	settled := uint64(0) // the last entry at which no member had diverged
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.cfg.Store.SumDue():
			if sum, ok := n.cfg.Store.Sum(); ok {
				n.checksums.add(sum)
			}
			continue
		case <-tick.C:
		}
		own := n.checksums.message()
		if len(own) == 0 || own[len(own)-1].GetIndex() == settled || n.Voters() < 2 {
			continue
		}
		diverged, at := n.compareChecksums(ctx, own)
		for _, id := range n.checksums.markDiverged(diverged) {
			n.cfg.Log.Error("a member's state has diverged from the majority's", "node", id, "entry", at)
		}
		if n.checksums.recordResult(own, at, slices.Contains(diverged, n.cfg.ID)) {
			n.removeSelf(ctx)
			return
		}
		if len(diverged) == 0 {
			settled = at
		}
	}
}

// build identifies this node's binary.
func (n *Node) build() string {
	if n.fakeOldVersion.Load() {
		return ""
	}
	return version.Version + " " + version.Commit
}

// compareChecksums fetches the other members' checksums and calls findDiverged. It ignores members with
// another build, which may derive different rows from the same entries.
func (n *Node) compareChecksums(ctx context.Context, own []*pb.StateSum) (diverged []string, at uint64) {
	var voters []string
	for _, s := range n.servers() {
		if s.Suffrage == raft.Voter {
			voters = append(voters, string(s.ID))
		}
	}
	answers, _ := n.HelloAll(ctx, n.Others())
	all := map[string][]*pb.StateSum{n.cfg.ID: own}
	for id, h := range answers {
		if h.GetBuild() == n.build() {
			all[id] = h.GetSums()
		}
	}
	return findDiverged(all, voters)
}

// findDiverged finds the latest entry at which a majority of the voters has the same checksum. It returns the
// members that differ there and the entry's index, which is 0 if there is no such entry.
func findDiverged(all map[string][]*pb.StateSum, voters []string) (diverged []string, at uint64) {
	byEntry := map[uint64]map[string][]string{} // index, hash, nodes
	for id, sums := range all {
		for _, s := range sums {
			if byEntry[s.GetIndex()] == nil {
				byEntry[s.GetIndex()] = map[string][]string{}
			}
			h := string(s.GetHash())
			byEntry[s.GetIndex()][h] = append(byEntry[s.GetIndex()][h], id)
		}
	}
	for index, hashes := range byEntry {
		for right, ids := range hashes {
			votes := 0
			for _, id := range ids {
				if slices.Contains(voters, id) {
					votes++
				}
			}
			if index <= at || votes < len(voters)/2+1 {
				continue
			}
			at, diverged = index, nil
			for h, ids := range hashes {
				if h != right {
					diverged = append(diverged, ids...)
				}
			}
		}
	}
	slices.Sort(diverged)
	return diverged, at
}

// removeSelf removes this diverged node from the cluster and stops it, because its responses may be wrong.
func (n *Node) removeSelf(ctx context.Context) {
	err := ci.Errorf(ci.Internal,
		"this coordinator's state diverged from the majority's, though it had the same log: it leaves the cluster. Report it, with the directory %s; %s", n.cfg.Dir, reuseAdvice)
	n.cfg.Log.Error("this coordinator is leaving the cluster", "err", err)
	n.HandOver()
	ctx, cancel := context.WithTimeout(ctx, removeSelfTimeout)
	defer cancel()
	// The other members disconnect this node once they apply the removal, so the response may never arrive.
	_, perr := n.Propose(ctx, state.Command{Actor: ci.System, Op: &state.RemoveNode{
		ID: n.cfg.ID, Role: ci.NodeCoordinator, Note: fmt.Sprintf("%s at index %d", divergedNote, n.Index()),
	}})
	if perr != nil {
		n.cfg.Log.Info("the other members may not know yet that this node has left", "err", perr)
	}
	n.fail(err)
}
