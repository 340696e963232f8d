package consensus

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// corruptingLog returns different data than was written.
type corruptingLog struct{ *raft.InmemStore }

func (corruptingLog) Close() error { return nil }

func (l corruptingLog) GetLog(index uint64, log *raft.Log) error {
	err := l.InmemStore.GetLog(index, log)
	log.Data = bytes.ReplaceAll(log.Data, []byte("truth"), []byte("false"))
	return err
}

// fill appends entries until the log has passed the next sum. It follows the leader, since a
// starved one loses its lease.
func (g group) fill(t *testing.T) {
	t.Helper()
	data, err := statetest.EncodeEntry(state.Entry{Stamp: state.Stamp{Wall: time.Now().UTC()}})
	if err != nil {
		t.Fatal(err)
	}
	target := g.leader(t).node.raft.LastIndex()/state.SumEvery*state.SumEvery + state.SumEvery
	// The timeout applies to each batch, so that it does not depend on the machine's speed.
	for index := uint64(0); index <= target; {
		await(t, "a batch of entries is applied", func() bool {
			leader := g.leader(t).node
			var last raft.ApplyFuture
			for range 50 {
				last = leader.raft.Apply(data, 0)
			}
			err := last.Error()
			index = leader.Index()
			return err == nil
		})
	}
}

// One of four members diverges. It stops with an error and cannot rejoin, and the others count it.
func TestAstrayMemberLeaves(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h := bootstrapped(t)
	odd := h.add(0, "1", func(c *Config) {
		c.Storage = &Storage{Log: corruptingLog{raft.NewInmemStore()}, Snapshots: raft.NewInmemSnapshotStore()}
	})
	leader := h.all.leader(t)
	h.all.fill(t)
	await(t, "the newcomer agrees with the others", func() bool {
		odd.node.checksums.mu.Lock()
		defer odd.node.checksums.mu.Unlock()
		return odd.node.checksums.agreed
	})
	leader.propose(t, "truth")
	await(t, "the newcomer has the tenant, by a wrong name", func() bool { return odd.has("false") })
	h.all.fill(t)
	select {
	case <-odd.node.failed:
	case <-soon(t).Done():
		t.Fatal("a member whose state is wrong goes on")
	}
	if err := odd.node.failure; ci.KindOf(err) != ci.Internal || !strings.Contains(err.Error(), "diverged from the majority") {
		t.Errorf("it ends with %v", err)
	}
	await(t, "the others know", func() bool {
		return h.all[0].node.cfg.Store.View().Removed(odd.cfg.ID) != nil && h.all.without(odd).leader(t).node.Astray() == 1
	})
	for _, m := range h.all.without(odd) {
		select {
		case <-m.node.failed:
			t.Errorf("a good member ended: %v", m.node.failure)
		default:
		}
	}
}

// Members with different builds are not compared, and a member that has differed since its start does not
// remove itself.
func TestUpgradeMakesNobodyAstray(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h := bootstrapped(t)
	odd := h.add(0, "1", func(c *Config) {
		c.Storage = &Storage{Log: corruptingLog{raft.NewInmemStore()}, Snapshots: raft.NewInmemSnapshotStore()}
	})
	odd.node.fakeOldVersion.Store(true)
	leader := h.all.leader(t)
	leader.propose(t, "truth")
	await(t, "the newcomer has the tenant, by a wrong name", func() bool { return odd.has("false") })
	h.all.fill(t)
	await(t, "the newcomer has a sum", func() bool { return len(odd.node.checksums.message()) > 0 })
	compared := func(what string, want ...string) {
		t.Helper()
		await(t, what, func() bool {
			diverged, at := leader.node.compareChecksums(soon(t), leader.node.checksums.message())
			return at > 0 && slices.Equal(diverged, want)
		})
	}
	compared("nobody of another build is astray")
	odd.node.fakeOldVersion.Store(false)
	compared("of one build, the newcomer is", odd.cfg.ID)
	own := odd.node.checksums.message()
	for range 2 * divergenceThreshold {
		if odd.node.checksums.recordResult(own, own[0].GetIndex(), true) {
			t.Fatal("it leaves for a state that it had from its start")
		}
	}
}

// A member that left before the others detected its divergence is counted from its removal note.
func TestAstrayByItsOwnWord(t *testing.T) {
	t.Parallel()
	m := newMember(t)
	m.mustStart(t, authority(t))
	m.mustLead(t)
	for id, note := range map[string]string{"odd": divergedNote + " at index 7", "old": "replaced"} {
		if _, err := m.node.Propose(soon(t), state.Command{Actor: ci.System, Op: &state.RemoveNode{ID: id, Role: ci.NodeCoordinator, Note: note}}); err != nil {
			t.Fatal(err)
		}
	}
	if n := m.node.Astray(); n != 1 {
		t.Errorf("%d members went astray, want 1", n)
	}
}

func TestJudgeSums(t *testing.T) {
	t.Parallel()
	// Of each member: a letter for its sum at entries 1, 2, ...; a blank for none.
	for _, c := range []struct {
		sums     []string
		voters   int
		diverged string
		at       uint64
	}{
		{[]string{"aa", "aa", "aa"}, 3, "", 2},
		{[]string{"ab", "aa", "aa"}, 3, "0", 2},
		{[]string{"aab", "aa ", "aa "}, 3, "", 2}, // no other member has the last entry yet
		{[]string{"ab", "aa"}, 3, "", 1},          // two of three voters differ, so there is no majority
		{[]string{"a", "b", "c"}, 3, "", 0},
		{[]string{"a", "a", "b", "b", "b"}, 3, "2 3 4", 1}, // non-voters do not count toward a majority
		{[]string{"a"}, 3, "", 0},
	} {
		all, voters := map[string][]*pb.StateSum{}, []string{"0", "1", "2", "3", "4"}[:c.voters]
		for i, text := range c.sums {
			id := string(rune('0' + i))
			for j, letter := range text {
				if letter != ' ' {
					all[id] = append(all[id], &pb.StateSum{Index: uint64(j + 1), Hash: []byte(string(letter))})
				}
			}
		}
		if diverged, at := findDiverged(all, voters); !slices.Equal(diverged, strings.Fields(c.diverged)) || at != c.at {
			t.Errorf("%q: %v astray at %d, want %q at %d", c.sums, diverged, at, c.diverged, c.at)
		}
	}
}

// A binary that is too old halts and names the required version, also after a restart.
func TestHaltsAtWhatItCannotRead(t *testing.T) {
	t.Parallel()
	m, a := newMember(t), authority(t)
	m.mustStart(t, a)
	m.mustLead(t)
	data, err := statetest.EncodeEntry(state.Entry{Commands: []state.Command{
		{Actor: ci.System, Op: &state.RaiseLevel{Level: state.Level + 1, Version: "v9.8"}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	_ = m.node.raft.Apply(data, 0).Error()
	halted := func(what string) {
		t.Helper()
		select {
		case <-m.node.failed:
		case <-soon(t).Done():
			t.Fatalf("%s: it goes on", what)
		}
		if ci.KindOf(m.node.failure) != ci.Unsupported || !strings.Contains(m.node.failure.Error(), "start slipway v9.8") {
			t.Errorf("%s: %v", what, m.node.failure)
		}
	}
	halted("in the log")
	m.stop(t)
	if err := m.start(a); err != nil {
		t.Fatal(err)
	}
	halted("after a restart")
}

// An unknown field in a workflow halts the node like one in an op, although the workflow is compressed.
func TestHaltsAtNewerWorkflow(t *testing.T) {
	t.Parallel()
	m := single(t, nil)
	plain := []byte("\xa1\x65Newer\x01") // CBOR of {"Newer": 1}
	packed := append([]byte("\x28\xb5\x2f\xfd\x20\x08\x41\x00\x00"), plain...)
	_, err := m.node.Propose(soon(t), state.Command{Actor: ci.System, Op: &state.PutWorkflow{
		Hash: fmt.Sprintf("%x", sha256.Sum256(plain)), Parts: 1, Data: packed,
	}})
	if ci.KindOf(err) != ci.Unsupported {
		t.Errorf("it is answered with %v", err)
	}
	select {
	case <-m.node.failed:
	case <-soon(t).Done():
		t.Fatal("it goes on")
	}
}
