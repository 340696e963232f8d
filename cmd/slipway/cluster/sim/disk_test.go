package sim

import (
	"errors"
	"io"
	"sync"

	"github.com/hashicorp/raft"
)

// gate holds up whoever comes through while it is closed.
//
//	open --close--> closed: callers wait --open--> open: they go on
//	                   +-----------------kill--> open: they are told that they are dead
type gate struct {
	mu  sync.Mutex
	now *closure // nil while it is open
}

type closure struct {
	over chan struct{}
	dead bool // of what waits here, when it is over
}

func (g *gate) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.now == nil {
		g.now = &closure{over: make(chan struct{})}
	}
}

func (g *gate) open() { g.end(false) }

// kill ends what waits: a frozen process that is killed does nothing more.
func (g *gate) kill() { g.end(true) }

func (g *gate) end(dead bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.now != nil {
		g.now.dead = dead
		close(g.now.over)
		g.now = nil
	}
}

func (g *gate) isShut() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.now != nil
}

var errDead = errors.New("the process is dead")

func (g *gate) pass() error {
	g.mu.Lock()
	c := g.now
	g.mu.Unlock()
	if c == nil {
		return nil
	}
	<-c.over
	if c.dead { // written before it was over
		return errDead
	}
	return nil
}

// disk is what a coordinator has written, all of which survives a crash. Its
// gate is what a frozen process hangs in: raft's own loop writes, too.
type disk struct {
	*raft.InmemStore
	gate gate
}

func newDisk() *disk { return &disk{InmemStore: raft.NewInmemStore()} }

// Close leaves everything for the next process.
func (d *disk) Close() error { return nil }

// StoreLog implements raft.LogStore.
func (d *disk) StoreLog(l *raft.Log) error {
	if err := d.gate.pass(); err != nil {
		return err
	}
	return d.InmemStore.StoreLog(l)
}

// StoreLogs implements raft.LogStore.
func (d *disk) StoreLogs(ls []*raft.Log) error {
	if err := d.gate.pass(); err != nil {
		return err
	}
	return d.InmemStore.StoreLogs(ls)
}

// Set implements raft.StableStore.
func (d *disk) Set(key, val []byte) error {
	if err := d.gate.pass(); err != nil {
		return err
	}
	return d.InmemStore.Set(key, val)
}

// SetUint64 implements raft.StableStore.
func (d *disk) SetUint64(key []byte, val uint64) error {
	if err := d.gate.pass(); err != nil {
		return err
	}
	return d.InmemStore.SetUint64(key, val)
}

// snapshots is raft's store in memory, but a snapshot replaces the last one only
// once it is whole.
type snapshots struct {
	mu    sync.Mutex
	whole *raft.InmemSnapshotStore
}

func newSnapshots() *snapshots { return &snapshots{whole: raft.NewInmemSnapshotStore()} }

func (s *snapshots) last() *raft.InmemSnapshotStore {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.whole
}

// Create implements raft.SnapshotStore.
func (s *snapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, ci uint64, t raft.Transport) (raft.SnapshotSink, error) {
	next := raft.NewInmemSnapshotStore()
	sink, err := next.Create(v, index, term, c, ci, t)
	return &sinkOf{SnapshotSink: sink, next: next, of: s}, err
}

type sinkOf struct {
	raft.SnapshotSink
	next     *raft.InmemSnapshotStore
	of       *snapshots
	canceled bool
}

// Cancel implements raft.SnapshotSink.
func (s *sinkOf) Cancel() error {
	s.canceled = true
	return nil
}

// Close implements raft.SnapshotSink.
func (s *sinkOf) Close() error {
	s.of.mu.Lock()
	defer s.of.mu.Unlock()
	if !s.canceled {
		s.of.whole = s.next
	}
	return nil
}

// List implements raft.SnapshotStore.
func (s *snapshots) List() ([]*raft.SnapshotMeta, error) { return s.last().List() }

// Open implements raft.SnapshotStore.
func (s *snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	return s.last().Open(id)
}
