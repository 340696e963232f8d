package consensus

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Survivor describes the cluster data in a coordinator's directory.
type Survivor struct {
	Node, Cluster       string
	LastIndex, LastTerm uint64 // of the log; the survivor with the highest has the most data
	Snapshot            uint64 // index of the latest snapshot; 0 for none
	Epoch               uint64
	Runs                int
	Others              []string // IDs of the other members
}

// Recover makes the node in dir the only voter of its cluster, after a permanent loss of quorum. It returns
// ci.Conflict if the node is running. It calls confirm after reading the state and before writing anything;
// an error from confirm aborts the recovery.
//
// Every entry in the log becomes committed, including entries that never reached a majority.
func Recover(dir string, log *slog.Logger, confirm func(Survivor) error) (err error) {
	if _, err := os.Stat(filepath.Join(dir, nodeIDFile)); errors.Is(err, fs.ErrNotExist) {
		return ci.FieldErrorf(ci.NotFound, "data_dir", "cannot recover a cluster from %s: it is not a coordinator's data directory", filepath.Dir(dir))
	}
	node, err := NodeID(dir)
	if err != nil {
		return err
	}
	d, err := openDisk(dir, log)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	r := &recovery{confirm: confirm, survivor: Survivor{Node: node}}
	r.fsm = fsm{store: state.New(), applied: &applyNotifier{}, halt: func(err error) { r.err = err }}
	self, err := r.read(d)
	if err != nil {
		return err
	}
	conf := (&Node{cfg: Config{ID: node, Profile: Region(), Log: log}}).raftConfig()
	_, inmem := raft.NewInmemTransport(self.Address) // only used to encode addresses
	alone := raft.Configuration{Servers: []raft.Server{self}}
	if err := raft.RecoverCluster(conf, r, d.wal, d.wal, recoveredSnapshots{d.snaps, r.store}, inmem, alone); err != nil {
		if r.err != nil {
			return r.err
		}
		return ci.Errorf(ci.Internal, "cannot recover the cluster from %s: %w", dir, err)
	}
	return nil
}

// recoveredSnapshots makes Raft continue its log at the index of the recovered state.
type recoveredSnapshots struct {
	raft.SnapshotStore
	store *state.Store
}

// Create implements raft.SnapshotStore. The entry at the state's own index will be the no-op with which the
// new leader begins its term.
func (s recoveredSnapshots) Create(version raft.SnapshotVersion, _, term uint64, members raft.Configuration,
	membersIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	return s.SnapshotStore.Create(version, s.store.View().Index()-1, term, members, membersIndex, trans)
}

// recovery is the FSM into which raft.RecoverCluster replays the log. Raft calls Snapshot after the replay
// and before its first write.
type recovery struct {
	fsm
	confirm  func(Survivor) error
	survivor Survivor
	err      error // why the recovery was aborted
}

// read finds the end of the log and the latest members, and returns this node's entry as a voter.
func (r *recovery) read(d *disk) (self raft.Server, err error) {
	snaps, err := d.snaps.List()
	if err != nil {
		return self, fmt.Errorf("cannot list the snapshots: %w", err)
	}
	var members raft.Configuration
	if len(snaps) > 0 {
		s := snaps[0]
		members, r.survivor.Snapshot, r.survivor.LastIndex, r.survivor.LastTerm = s.Configuration, s.Index, s.Index, s.Term
	}
	last, err := d.wal.LastIndex()
	if err != nil {
		return self, fmt.Errorf("cannot read the log: %w", err)
	}
	for i := r.survivor.Snapshot + 1; i <= last; i++ {
		var l raft.Log
		if err := d.wal.GetLog(i, &l); err != nil {
			return self, ci.Errorf(ci.Internal, "cannot read entry %d of the log: %w", i, err)
		}
		r.survivor.LastIndex, r.survivor.LastTerm = l.Index, l.Term
		if l.Type == raft.LogConfiguration {
			members = raft.DecodeConfiguration(l.Data)
		}
	}
	for _, s := range members.Servers {
		if string(s.ID) == r.survivor.Node {
			self = s
		} else {
			r.survivor.Others = append(r.survivor.Others, string(s.ID))
		}
	}
	if self.ID == "" {
		return self, ci.Errorf(ci.Conflict, "cannot recover the cluster from coordinator %s: it was not, or is no longer, a member of one; use another surviving coordinator", r.survivor.Node)
	}
	self.Suffrage = raft.Voter
	return self, nil
}

// Snapshot implements raft.FSM.
func (r *recovery) Snapshot() (raft.FSMSnapshot, error) {
	if r.err != nil {
		return nil, r.err
	}
	v := r.store.View()
	r.survivor.Cluster, r.survivor.Epoch, r.survivor.Runs = v.Cluster().ID, v.Cluster().Epoch, v.Runs()
	if r.err = r.confirm(r.survivor); r.err != nil {
		return nil, r.err
	}
	// The lost members may have had a longer log.
	index := max(r.survivor.LastIndex+1, state.FirstIndex(r.survivor.Epoch+1))
	r.err = r.store.Recover(index, r.survivor.Others, state.Stamp{Wall: time.Now().UTC().Round(0)})
	if r.err != nil {
		return nil, r.err
	}
	return r.fsm.Snapshot()
}
