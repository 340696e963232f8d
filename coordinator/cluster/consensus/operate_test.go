package consensus

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// bootstrapped returns a cluster of three coordinators, each in its own zone.
func bootstrapped(t *testing.T, alter ...func(*Config)) *testCluster {
	t.Helper()
	h := newTestCluster(t)
	a, b, c := h.add(3, "1", alter...), h.add(3, "2", alter...), h.add(3, "3", alter...)
	h.awaitSuffrage("three voters", map[*member]string{a: "v", b: "v", c: "v"})
	h.all.leader(t).propose(t, "one")
	h.all.settle(t)
	return h
}

// follower is a member that does not lead.
func (h *testCluster) follower() *member {
	h.t.Helper()
	return h.all.without(h.all.leader(h.t))[0]
}

// A restore requested through a follower replaces the state on all members and survives a restart.
func TestRestoreOnARunningCluster(t *testing.T) {
	t.Parallel()
	h := bootstrapped(t)
	asked := h.follower()
	snap, err := asked.node.Save(soon(t))
	if err != nil {
		t.Fatal(err)
	}
	var saved bytes.Buffer
	if err := snap.Persist(&saved); err != nil {
		t.Fatal(err)
	}
	h.all.leader(t).propose(t, "two")
	by := ci.Actor{Kind: ci.ActorToken, Name: "ann"}
	if _, err := asked.node.Restore(soon(t), strings.NewReader("this is no snapshot"), by); ci.KindOf(err) != ci.Invalid {
		t.Fatalf("restored garbage: %v", err)
	}
	if !h.all.leader(t).has("two") {
		t.Fatal("a restore that was refused changed the state")
	}
	before := h.all.leader(t).node.Index()
	info, err := asked.node.Restore(soon(t), &saved, by)
	if err != nil {
		t.Fatal(err)
	}
	if info.Epoch != 2 || info.Index != snap.Index() {
		t.Errorf("info: %+v", info)
	}
	h.all.leader(t).propose(t, "three")
	h.all.settle(t)
	check := func() {
		t.Helper()
		for _, m := range h.all {
			if !m.has("one") || m.has("two") || !m.has("three") {
				t.Errorf("%s: one %v, two %v, three %v", m.cfg.ID, m.has("one"), m.has("two"), m.has("three"))
			}
			if v := m.node.cfg.Store.View(); v.Cluster().Epoch != 2 || v.Index() <= before {
				t.Errorf("%s: epoch %d, index %d after %d", m.cfg.ID, v.Cluster().Epoch, v.Index(), before)
			}
			if m.node.cfg.Store.Hash() != h.all[0].node.cfg.Store.Hash() {
				t.Errorf("the state of %s differs", m.cfg.ID)
			}
		}
	}
	check()
	again := h.follower()
	h.kill(again)
	if err := again.start(h.ca); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = again.kill() })
	h.all = append(h.all, again)
	h.enter(again)
	h.all.settle(t)
	check()
}

// If a leader crashes when only its own disk has the restored state, it must not apply the other members' log
// to that state.
func TestRestoreThatTheOthersNeverTook(t *testing.T) {
	t.Parallel()
	for name, ended := range map[string]bool{"at the snapshot": false, "at the entry that ends it": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testRestoreLost(t, ended)
		})
	}
}

func testRestoreLost(t *testing.T, ended bool) {
	g, ca := three(t, false)
	lost := g.leader(t)
	lost.propose(t, "one")
	servers, at := lost.node.configuration()
	term := lost.node.raft.CurrentTerm()
	if err := lost.kill(); err != nil {
		t.Fatal(err)
	}
	restoreAlone(t, lost, raft.Configuration{Servers: servers}, at, term, ended)
	g.without(lost).leader(t).propose(t, "two")
	if err := lost.start(ca); err != nil {
		t.Fatal(err)
	}
	select {
	case <-lost.node.failed:
	case <-soon(t).Done():
		t.Fatalf("it goes on, with two: %v", lost.has("two"))
	}
	if err := lost.node.failure; ci.KindOf(err) != ci.Forbidden || !strings.Contains(err.Error(), "join it again") {
		t.Errorf("it ends with %v", err)
	}
}

// restoreAlone writes the snapshot of a Raft restore to a stopped leader's disk and, if ended is set, the
// final no-op.
func restoreAlone(t *testing.T, m *member, members raft.Configuration, at, term uint64, ended bool) {
	t.Helper()
	d, err := openDisk(m.cfg.Dir, m.cfg.Log)
	if err != nil {
		t.Fatal(err)
	}
	first, err := d.wal.FirstIndex()
	last, lerr := d.wal.LastIndex()
	_, inmem := raft.NewInmemTransport("")
	sink, serr := d.snaps.Create(raft.SnapshotVersionMax, last+1, term, members, at, inmem)
	if err := errors.Join(err, lerr, serr); err != nil {
		t.Fatal(err)
	}
	err = errors.Join(m.cfg.Store.Snapshot().Persist(sink), sink.Close(), d.wal.DeleteRange(first, last))
	if ended {
		err = errors.Join(err, d.wal.StoreLog(&raft.Log{Index: last + 2, Term: term, Type: raft.LogNoop}))
	}
	if err := errors.Join(err, d.close()); err != nil {
		t.Fatal(err)
	}
}

// All members report the same status and warnings.
func TestStatusIsTheSameOnAllMembers(t *testing.T) {
	t.Parallel()
	h := bootstrapped(t)
	leader := h.all.leader(t)
	for _, m := range h.all {
		st := m.node.Status(soon(t))
		if st.GetLeader() != leader.cfg.ID || st.GetTolerates() != 1 || len(st.GetMembers()) != 3 || len(st.GetWarnings()) != 0 {
			t.Errorf("%s says %v", m.cfg.ID, st)
		}
		for _, x := range st.GetMembers() {
			if !x.GetAnswers() || !x.GetVoter() || x.GetZone() == "" || x.GetLeader() != (x.GetNode() == leader.cfg.ID) {
				t.Errorf("%s says %v", m.cfg.ID, x)
			}
		}
	}
	gone := h.follower()
	h.kill(gone)
	if _, err := (clusterPeer{gone.node}).Hello(t.Context(), nil); ci.KindOf(err) != ci.Unavailable {
		t.Errorf("a member that has stopped answers: %v", err)
	}
	st := h.all.leader(t).node.Status(soon(t))
	if text := strings.Join(st.GetWarnings(), "; "); st.GetTolerates() != 0 || !strings.Contains(text, gone.cfg.ID+" does not answer") || !strings.Contains(text, "no other voter may fail") {
		t.Errorf("with one away: %v", st)
	}
	if _, err := h.all[0].node.Resign(soon(t), h.all[1].cfg.ID, false); ci.KindOf(err) != ci.Conflict || !strings.Contains(err.Error(), "would stop") {
		t.Errorf("a voter that cannot be spared: %v", err)
	}
}

func TestWarningsOfOddMembers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		voters string // a letter for the zone of each, upper case for one that answers
		want   string
	}{
		{"A", ""},
		{"AB", "2 voters tolerate no more failures than 1"},
		{"ABC", ""},
		{"ABCD", "4 voters tolerate no more failures than 3"},
		{"AAB", "the loss of zone a would stop"},
		{"AABBC", ""},
		{"ABc", "no other voter may fail"},
	} {
		res := &pb.GetClusterResponse{Leader: "x"}
		for _, z := range c.voters {
			zone := strings.ToLower(string(z))
			res.Members = append(res.Members, &pb.ClusterMember{Node: "n", Voter: true, Zone: zone, Answers: zone != string(z)})
		}
		assessCluster(res)
		if got := strings.Join(res.GetWarnings(), "; "); c.want == "" && got != "" || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", c.voters, got, c.want)
		}
	}
}

// transfer asks a member for a transfer, and returns the leaders before and after it. Raft gives a transfer one
// election timeout, which a busy machine can exceed, so it repeats the request while that is Unavailable.
func (h *testCluster) transfer(asked *member, to string) (before, after string, err error) {
	h.t.Helper()
	await(h.t, "a transfer that does not time out", func() bool {
		before, _ = asked.node.LeaderID()
		after, err = asked.node.Transfer(soon(h.t), to)
		return err == nil || ci.KindOf(err) != ci.Unavailable
	})
	return before, after, err
}

func TestTransferIsAskedOfAnyMember(t *testing.T) {
	t.Parallel()
	h := bootstrapped(t, func(c *Config) { c.Membership.DeadAfter = time.Hour })
	asked := h.follower()
	_, leader, err := h.transfer(asked, asked.cfg.ID[len(asked.cfg.ID)-8:])
	if err != nil || leader != asked.cfg.ID {
		t.Fatalf("%s leads (%v), want %s", leader, err, asked.cfg.ID)
	}
	before, leader, err := h.transfer(asked, "")
	if err != nil || leader == before {
		t.Errorf("%s leads (%v), want another one than %s", leader, err, before)
	}
	gone := h.follower()
	h.kill(gone)
	lead := h.all.leader(t)
	_, _, err = h.transfer(lead, gone.cfg.ID)
	if ci.KindOf(err) != ci.Conflict {
		t.Errorf("to a stopped member: %v", err)
	}
	before, leader, err = h.transfer(lead, "")
	if err != nil || leader == gone.cfg.ID || leader == before {
		t.Errorf("with a stopped member, %s leads (%v)", leader, err)
	}
	asked = h.all[0]
	if _, err := asked.node.Transfer(soon(t), "nobody"); ci.KindOf(err) != ci.NotFound {
		t.Errorf("to nobody: %v", err)
	}
	if _, err := asked.node.Transfer(soon(t), "0"); ci.KindOf(err) != ci.Invalid {
		t.Errorf("to several: %v", err)
	}
}

func TestEntriesOfTheLog(t *testing.T) {
	t.Parallel()
	m := single(t, nil)
	for _, name := range []string{"a", "b", "c"} {
		m.propose(t, name)
	}
	all, err := m.node.Entries(1, 1000)
	if err != nil {
		t.Fatal(err)
	}
	var ops []string
	for _, e := range all.GetEntries() {
		for _, c := range e.GetCommands() {
			ops = append(ops, c.GetOp())
		}
	}
	if got := strings.Join(ops, " "); got != "raft.members cluster.init cluster.level tenant.create tenant.create tenant.create" {
		t.Errorf("ops: %s", got)
	}
	last, err := m.node.Entries(0, 1)
	if err != nil || len(last.GetEntries()) != 1 || last.GetEntries()[0].GetIndex() != last.GetLast() || !strings.Contains(last.GetEntries()[0].GetCommands()[0].GetData(), `"c"`) {
		t.Errorf("the last one: %v, %v", last, err)
	}
	if beyond, err := m.node.Entries(last.GetNext(), 10); err != nil || len(beyond.GetEntries()) != 0 {
		t.Errorf("beyond: %v, %v", beyond, err)
	}
}

// Repeating a removal after a lost response succeeds, and does not transfer leadership.
func TestARemovalMayBeRepeated(t *testing.T) {
	t.Parallel()
	h := bootstrapped(t)
	leader := h.all.leader(t)
	for _, id := range []string{leader.cfg.ID, "01hzzzzzzzzzzzzzzzzzzzzzzz"} { // a current member and a non-member
		if _, err := leader.node.Propose(soon(t), state.Command{Actor: ci.System, Op: &state.RemoveNode{ID: id, Role: ci.NodeCoordinator}}); err != nil {
			t.Fatal(err)
		}
		if got, err := leader.node.Resign(soon(t), id, false); err != nil || got != id {
			t.Errorf("repeated for %s: %s, %v", id, got, err)
		}
	}
	if !leader.node.isRaftLeader() {
		t.Error("the leader gave up its office for a removal that was done")
	}
}
