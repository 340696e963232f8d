package consensus

import (
	"errors"
	"io"
	"testing"

	"github.com/hashicorp/raft"
)

func TestStopDuringSnapshotInstall(t *testing.T) {
	t.Parallel()
	g, ca := three(t, false)
	stopped := g.without(g.leader(t))[0]
	if err := stopped.kill(); err != nil {
		t.Fatal(err)
	}
	leader := g.without(stopped).leader(t)
	leader.propose(t, "one")
	leader.propose(t, "two")
	snapshot := leader.node.raft.Snapshot()
	if err := snapshot.Error(); err != nil {
		t.Fatal(err)
	}
	meta, data, err := snapshot.Open()
	if err != nil {
		t.Fatal(err)
	}
	// The first half of an install: the snapshot is saved, but the log is not cleared.
	d, err := openDisk(stopped.cfg.Dir, stopped.cfg.Log)
	if err != nil {
		t.Fatal(err)
	}
	sink, err := d.snaps.Create(meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, leader.node.net)
	if err != nil {
		t.Fatal(err)
	}
	_, err = io.Copy(sink, data)
	if err := errors.Join(err, sink.Close(), data.Close(), d.close()); err != nil {
		t.Fatal(err)
	}
	leader.propose(t, "three")
	leader.node.HandOver() // a new leader continues from the snapshot's index
	if err := stopped.start(ca); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = stopped.kill() })
	await(t, "the member catches up", func() bool {
		select {
		case <-stopped.node.failed:
			t.Fatal(stopped.node.failure)
		default:
		}
		return stopped.has("one") && stopped.has("three")
	})
}

func TestDropSupersededLog(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		snapshot raft.Log
		last     uint64
	}{
		"no snapshot":           {raft.Log{}, 6},
		"log follows snapshot":  {raft.Log{Index: 4, Term: 1}, 6},
		"log contains snapshot": {raft.Log{Index: 5, Term: 1}, 6},
		"log ends at snapshot":  {raft.Log{Index: 6, Term: 1}, 6},
		"log conflicts":         {raft.Log{Index: 5, Term: 2}, 0},
		"log ends earlier":      {raft.Log{Index: 7, Term: 1}, 0},
	} {
		s := &failStop{LogStore: inMemory{raft.NewInmemStore()}, base: c.snapshot}
		err := errors.Join(s.LogStore.StoreLogs([]*raft.Log{{Index: 5, Term: 1}, {Index: 6, Term: 1}}), s.dropSupersededLog())
		if last, _ := s.LastIndex(); err != nil || last != c.last {
			t.Errorf("%s: last index %d, want %d; error %v", name, last, c.last, err)
		}
	}
}
