package consensus

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
)

var errIO = errors.New("input/output error")

// badDisk fails one write and accepts later ones, like an fsync that has lost its pages.
type badDisk struct {
	LogStore
	fail   atomic.Bool
	writes atomic.Int32 // after the failure
}

func (d *badDisk) IsMonotonic() bool { return true }

func (d *badDisk) StoreLogs(l []*raft.Log) error {
	if d.fail.CompareAndSwap(true, false) {
		d.writes.Store(1)
		return errIO
	}
	if d.writes.Load() > 0 {
		d.writes.Add(1)
	}
	return d.LogStore.StoreLogs(l)
}

func (d *badDisk) StoreLog(l *raft.Log) error { return d.StoreLogs([]*raft.Log{l}) }

// onBadDisk starts a node whose log can be made to fail.
func onBadDisk(t *testing.T, m *member) (*badDisk, *member) {
	t.Helper()
	d, err := openDisk(m.cfg.Dir, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.lock.Release() })
	bad := &badDisk{LogStore: d.wal}
	m.cfg.Storage = &Storage{Log: bad, Snapshots: d.snaps}
	return bad, m
}

// After a failed write, the node does not acknowledge the entry, stops with an error, and writes nothing
// more, although the disk would accept it.
func TestADiskThatFailsEndsTheNode(t *testing.T) {
	t.Parallel()
	bad, m := onBadDisk(t, newMember(t))
	if err := m.start(authority(t)); err != nil {
		t.Fatal(err)
	}
	running := lifecycle.NewTasks(context.Background())
	ended := make(chan error, 1)
	running.Go("node", func(ctx context.Context) { ended <- m.node.Run(ctx) })
	t.Cleanup(func() { _, _ = running.Stop(), m.tasks.Stop() })
	m.mustLead(t)
	m.propose(t, "kept")

	bad.fail.Store(true)
	if _, err := m.node.Propose(soon(t), tenant("lost", 0)); err == nil {
		t.Fatal("acknowledged what is not on the disk")
	} else if ci.KindOf(err) != ci.Unavailable || !strings.Contains(err.Error(), unknownOutcome) {
		t.Errorf("said %v", err)
	}
	select {
	case err := <-ended:
		if !errors.Is(err, errIO) || !strings.Contains(err.Error(), "cannot write the log") {
			t.Errorf("the node ended with %v", err)
		}
	case <-soon(t).Done():
		t.Fatal("the node goes on")
	}
	if n := bad.writes.Load(); n != 1 {
		t.Errorf("%d writes after the one that failed", n-1)
	}
}

// hungDisk blocks log writes while it hangs.
type hungDisk struct {
	LogStore
	hung sync.RWMutex
}

func (d *hungDisk) StoreLogs(l []*raft.Log) error {
	d.hung.RLock()
	defer d.hung.RUnlock()
	return d.LogStore.StoreLogs(l)
}

// Another member becomes the leader and accepts changes while the disk still hangs.
func TestALeadersDiskHangs(t *testing.T) {
	t.Parallel()
	h := newTestCluster(t)
	disks := map[string]*hungDisk{}
	for range 3 {
		d := &hungDisk{LogStore: inMemory{raft.NewInmemStore()}}
		m := h.add(3, "", func(c *Config) { c.Storage = &Storage{Log: d, Snapshots: raft.NewInmemSnapshotStore()} })
		disks[m.cfg.ID] = d
	}
	old := h.all.leader(t)
	old.propose(t, "before")
	h.all.settle(t)
	disk := disks[old.cfg.ID]
	disk.hung.Lock()
	rest := h.all.without(old)
	stuck := lifecycle.NewTasks(t.Context())
	stuck.Go("propose", func(ctx context.Context) { _, _ = old.node.Propose(ctx, tenant("stuck", 0)) })
	rest.leader(t).propose(t, "meanwhile")
	disk.hung.Unlock()
	await(t, "the old leader follow", func() bool { return old.has("meanwhile") })
	if err := stuck.Stop(); err != nil {
		t.Error(err)
	}
}

type inMemory struct{ *raft.InmemStore }

func (inMemory) Close() error { return nil }

// The other members continue, and lose no acknowledged change.
func TestAFollowersDiskFails(t *testing.T) {
	t.Parallel()
	h := newTestCluster(t)
	h.add(3, "")
	h.add(3, "")
	m := newMember(t)
	m.grouped, m.cfg.Bootstrap = true, false
	m.cfg.Expect, m.cfg.Seen, m.cfg.Resolve, m.cfg.Profile = 3, h.seen, book.resolve, Region().Times(2)
	bad, _ := onBadDisk(t, m)
	m.mustStart(t, h.ca)
	h.all = append(h.all, m)
	h.enter(m)
	leader := h.all.leader(t)
	if leader == m { // the failing disk must be a follower's
		if err := m.node.raft.LeadershipTransfer().Error(); err != nil {
			t.Fatal(err)
		}
		await(t, "another leader", func() bool { leader = h.all.leader(t); return leader != m })
	}
	h.all.settle(t)
	bad.fail.Store(true)
	leader.propose(t, "one")
	select {
	case <-m.node.failed:
	case <-soon(t).Done():
		t.Fatal("the node goes on")
	}
	if !errors.Is(m.node.failure, errIO) {
		t.Errorf("failed with %v", m.node.failure)
	}
	// Until its owner closes the node, the other members can begin a term that it cannot store.
	healthy := h.all.without(m)
	term := m.node.raft.CurrentTerm()
	await(t, "the node to see a new term", func() bool {
		_ = healthy.leader(t).node.raft.LeadershipTransfer().Error() // repeated if it fails
		return m.node.raft.CurrentTerm() > term
	})
	healthy.leader(t).propose(t, "two")
	if m.has("two") {
		t.Error("it took what it cannot keep")
	}
}

// fullAtElection fails to store the term of a new cluster's first election, and accepts every other write.
type fullAtElection struct{ LogStore }

func (d fullAtElection) SetUint64(key []byte, val uint64) error {
	if string(key) == currentTermKey && val == 2 {
		return errIO
	}
	return d.LogStore.SetUint64(key, val)
}

// The node reports the disk's error instead of a panic, and neither votes nor leads in that term.
func TestATermThatCannotBeStoredEndsTheNode(t *testing.T) {
	t.Parallel()
	store := raft.NewInmemStore()
	m := newMember(t)
	m.cfg.Storage = &Storage{Log: fullAtElection{inMemory{store}}, Snapshots: raft.NewInmemSnapshotStore()}
	m.mustStart(t, authority(t))

	err := m.node.Run(soon(t))
	if !errors.Is(err, errIO) || !strings.Contains(err.Error(), "cannot write the vote") {
		t.Errorf("the node ended with %v", err)
	}
	voted, err := store.GetUint64([]byte("LastVoteTerm"))
	if err != nil || voted != 0 {
		t.Errorf("the node has voted in term %d: %v", voted, err)
	}
	last, err := store.LastIndex()
	if err != nil || last != 1 {
		t.Errorf("the log ends at %d, want only the first configuration: %v", last, err)
	}
}
