package consensus

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Status queries all members and returns the cluster's status. Apart from concurrent changes, the result is
// the same on every member.
func (n *Node) Status(ctx context.Context) *pb.GetClusterResponse {
	servers, _ := n.configuration()
	ids := make([]string, 0, len(servers))
	for _, s := range servers {
		if string(s.ID) != n.cfg.ID {
			ids = append(ids, string(s.ID))
		}
	}
	answers, errs := n.HelloAll(ctx, ids)
	answers[n.cfg.ID] = n.hello()
	n.roster.learn(n.addresses(), answers, n.isRemoved)
	known := n.roster.snapshot()
	leader, _ := n.LeaderID()
	cluster := n.cfg.Store.View().Cluster()
	res := &pb.GetClusterResponse{
		Cluster: n.cfg.ClusterID, Leader: leader, Term: n.raft.CurrentTerm(), Epoch: cluster.Epoch, AnsweredBy: n.cfg.ID,
		Dropped: n.Dropped(),
	}
	if k := n.cfg.Store.View().Keys(); k.Phase != state.KeyRest {
		reachable, others := withOlderKeys(answers, errs, k.Revision)
		res.Rotation = &pb.Rotation{What: k.What, Phase: string(k.Phase), WaitsFor: append(reachable, others...)}
		for _, agent := range n.cfg.Store.View().AbsentAgents() {
			res.Rotation.WaitsFor = append(res.Rotation.WaitsFor, "agent "+agent+", which is offline")
		}
	}
	for _, s := range servers {
		id := string(s.ID)
		m := &pb.ClusterMember{Node: id, Address: unqualified(s.Address), Voter: s.Suffrage == raft.Voter, Leader: id == leader}
		if h := answers[id]; h != nil {
			m.Answers, m.Zone, m.State, m.Version, m.Api = true, h.GetZone(), h.GetState(), h.GetVersion(), h.GetApi()
			m.Applied, m.Last = h.GetApplied(), h.GetLast()
			m.FsyncSeconds = h.FsyncSeconds
			m.CommitSeconds = h.CommitSeconds
			m.Warnings = memberWarnings(h, answers[n.cfg.ID])
		} else if err := errs[id]; err != nil {
			m.Problem = err.Error()
			m.Zone = known[id].Zone
		}
		res.Members = append(res.Members, m)
	}
	slices.SortFunc(res.Members, func(a, b *pb.ClusterMember) int { return strings.Compare(a.GetNode(), b.GetNode()) })
	res.Warnings = addressConflicts(res.GetMembers(), n.discovered(), n.isRemoved)
	assessCluster(res)
	return res
}

// addressConflicts warns of each node that cannot join because an unreachable member has its address.
func addressConflicts(members []*pb.ClusterMember, seen []Seen, removed func(id string) bool) []string {
	var warnings []string
	for _, s := range seen {
		joined := slices.ContainsFunc(members, func(m *pb.ClusterMember) bool { return m.GetNode() == s.ID })
		if joined || removed(s.ID) {
			continue
		}
		for _, m := range members {
			if m.GetAddress() == s.Addr && !m.GetAnswers() {
				warnings = append(warnings, fmt.Sprintf(
					"coordinator %[1]s cannot join, because member %[2]s has its address %[3]s: if it replaces that member, run `slipway cluster remove %[2]s`",
					s.ID, m.GetNode(), s.Addr))
			}
		}
	}
	return warnings
}

// memberWarnings returns what a member reports of itself. It omits a missing leader or bucket if the
// answering member, own, has the same problem: the status then has one warning for all.
func memberWarnings(h, own *pb.HelloResponse) []string {
	warnings := h.GetWarnings()
	if h.GetLeader() == "" && own.GetLeader() != "" && h.GetHasState() {
		warnings = append(warnings, "it has no contact with the leader")
	}
	if h.GetStoreProblem() != "" && own.GetStoreProblem() == "" {
		warnings = append(warnings, h.GetStoreProblem())
	}
	return warnings
}

// assessCluster fills in the failure tolerance and the health warnings.
func assessCluster(res *pb.GetClusterResponse) {
	warnf := func(format string, args ...any) { res.Warnings = append(res.Warnings, fmt.Sprintf(format, args...)) }
	voters, reachable := 0, 0
	zones := map[string]int{}
	for _, m := range res.GetMembers() {
		if !m.GetAnswers() {
			warnf("member %s does not answer", m.GetNode())
		}
		if !m.GetVoter() {
			continue
		}
		voters++
		if m.GetAnswers() {
			reachable++
			zones[m.GetZone()]++
		}
	}
	for _, m := range res.GetDropped() {
		warnf("former member %[1]s was dropped for its silence, and can rejoin: start it, or run `slipway cluster remove %[1]s`", m.GetNode())
	}
	quorum := voters/2 + 1
	res.Tolerates = int32(max(0, reachable-quorum))
	switch {
	case res.GetLeader() == "":
		warnf("there is no leader: nothing can be changed")
	case voters == 2 || voters == 4:
		warnf("%d voters tolerate no more failures than %d: add one, or remove one", voters, voters-1)
	}
	if voters > 1 && res.GetTolerates() == 0 {
		warnf("no other voter may fail: %d of %d answer, and %d are needed", reachable, voters, quorum)
	}
	for zone, in := range zones {
		if zone != "" && voters > 1 && len(zones) > 1 && reachable-in < quorum && res.GetTolerates() > 0 {
			warnf("the loss of zone %s would stop the cluster: it has %d of %d voters", zone, in, voters)
		}
	}
	slices.Sort(res.Warnings)
}

// member finds a member by its ID or a unique substring of it.
func (n *Node) member(ref string) (raft.Server, error) {
	var found []raft.Server
	servers, _ := n.configuration()
	for _, s := range servers {
		if id := string(s.ID); id == ref || ref != "" && strings.Contains(id, ref) {
			found = append(found, s)
		}
	}
	switch len(found) {
	case 1:
		return found[0], nil
	case 0:
		return raft.Server{}, ci.FieldErrorf(ci.NotFound, "node", "there is no member %q; `slipway cluster members` lists them", ref)
	}
	return raft.Server{}, ci.FieldErrorf(ci.Invalid, "node", "%q matches the IDs of %d members: give more of the ID", ref, len(found))
}
