package consensus

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	snapshotChunk = 256 << 10 // bytes of a message
	// restoreTimeout limits the wait for Raft to begin each phase of a restore. It is long because a large
	// state is copied between the phases.
	restoreTimeout = 10 * time.Minute
	restoreFiles   = "restore-*"
)

// Save returns a snapshot that contains everything acknowledged before the call. Persisting it does not block
// other work.
func (n *Node) Save(ctx context.Context) (state.Snapshot, error) {
	if err := n.Verify(ctx); err != nil {
		return state.Snapshot{}, err
	}
	return n.cfg.Store.Snapshot(), nil
}

// Restore replaces the state on all members with the snapshot in r, and begins a new epoch. The leader's work
// is restarted, because its memory refers to the old state.
func (n *Node) Restore(ctx context.Context, r io.Reader, by ci.Actor) (state.Rebased, error) {
	if n.IsLeader() {
		return n.restoreLocal(ctx, r, by)
	}
	leader, err := n.remoteLeader()
	if err != nil {
		return state.Rebased{}, err
	}
	stream, err := n.membershipClient(leader).Restore(ctx)
	if err != nil {
		return state.Rebased{}, wire.FromConnect(err)
	}
	req := &pb.RestoreRequest{ActorKind: string(by.Kind), ActorName: by.Name}
	for part := make([]byte, snapshotChunk); ; {
		got, err := io.ReadFull(r, part)
		eof := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		if err != nil && !eof {
			return state.Rebased{}, err
		}
		req.Data = part[:got]
		if serr := stream.Send(req); serr != nil || eof {
			break // CloseAndReceive returns the cause of a failed send
		}
		req = &pb.RestoreRequest{}
	}
	res, err := stream.CloseAndReceive()
	if err != nil {
		return state.Rebased{}, wire.FromConnect(err)
	}
	return state.Rebased{Cluster: n.cfg.ClusterID, Epoch: res.GetEpoch(), Index: res.GetIndex(), Lost: int(res.GetLost())}, nil
}

// Restore implements ClusterPeerService.
func (h clusterPeer) Restore(ctx context.Context, s *connect.ClientStream[pb.RestoreRequest]) (*pb.RestoreResponse, error) {
	if !h.n.IsLeader() {
		return nil, h.n.notLeaderError()
	}
	r := &chunkReader{stream: s}
	if !r.next() {
		return nil, ci.Errorf(ci.Invalid, "cannot restore: no snapshot was received: %w", errors.Join(io.ErrUnexpectedEOF, s.Err()))
	}
	by := ci.Actor{Kind: ci.ActorKind(s.Msg().GetActorKind()), Name: s.Msg().GetActorName()}
	info, err := h.n.restoreLocal(ctx, r, by)
	if err != nil {
		return nil, err
	}
	return &pb.RestoreResponse{Epoch: info.Epoch, Index: info.Index, Lost: int32(info.Lost)}, nil
}

// chunkReader reads the messages of a restore stream as one byte stream.
type chunkReader struct {
	stream *connect.ClientStream[pb.RestoreRequest]
	left   []byte
}

func (p *chunkReader) next() bool {
	if !p.stream.Receive() {
		return false
	}
	p.left = p.stream.Msg().GetData()
	return true
}

// Read implements io.Reader.
func (p *chunkReader) Read(b []byte) (int, error) {
	for len(p.left) == 0 {
		if !p.next() {
			if err := p.stream.Err(); err != nil {
				return 0, err
			}
			return 0, io.EOF
		}
	}
	n := copy(b, p.left)
	p.left = p.left[n:]
	return n, nil
}

// restoreJob asks watchTerms to perform a restore between two terms.
type restoreJob struct {
	file *os.File // the uploaded snapshot, before rebasing
	by   ci.Actor
	done chan error
	info state.Rebased
	// lostEpoch is the last epoch of the lost cluster, or 0 if the snapshot is of the running one.
	lostEpoch uint64
}

// restoreLocal passes a restore to watchTerms, which serves no term while it runs. To keep that outage short,
// it first receives and validates the complete snapshot.
func (n *Node) restoreLocal(ctx context.Context, r io.Reader, by ci.Actor) (state.Rebased, error) {
	file, err := os.CreateTemp(n.cfg.Dir, restoreFiles)
	if err != nil {
		return state.Rebased{}, ci.Errorf(ci.Internal, "cannot restore: %w", err)
	}
	defer func() { _, _ = file.Close(), os.Remove(file.Name()) }()
	if _, err := io.Copy(file, r); err != nil {
		return state.Rebased{}, ci.Errorf(ci.Unavailable, "cannot restore: the snapshot arrived incomplete, and nothing was changed: %w", err)
	}
	job := &restoreJob{file: file, by: by, done: make(chan error, 1)}
	snap, err := n.rebase(job)
	if err != nil {
		return state.Rebased{}, err
	}
	newCluster := !bytes.Equal(snap.Cluster().Seed, n.cfg.Store.View().Cluster().Seed)
	if newCluster && n.cfg.LastEpoch != nil {
		job.lostEpoch, err = n.cfg.LastEpoch(ctx)
		if err != nil {
			return state.Rebased{}, ci.Errorf(ci.Unavailable, "cannot restore: the lost cluster's epoch cannot be read from the bucket, and nothing was changed: %w", err)
		}
	}
	select {
	case n.restoring <- job:
	case <-n.ctx.Done():
		return state.Rebased{}, n.notLeaderError()
	case <-ctx.Done():
		return state.Rebased{}, contextError(ctx, "nothing was changed")
	}
	if err := <-job.done; err != nil {
		return state.Rebased{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, newLeaderTimeout)
	defer cancel()
	if err := n.WaitLeader(ctx); err != nil {
		return job.info, ci.Errorf(ci.Unavailable, "the state was restored, and this is epoch %d; but the cluster does not accept changes yet: %w", job.info.Epoch, err)
	}
	return job.info, nil
}

// rebase reads the job's snapshot and adjusts it to succeed the current state; see state.View.Rebase.
func (n *Node) rebase(job *restoreJob) (state.Snapshot, error) {
	if _, err := job.file.Seek(0, io.SeekStart); err != nil {
		return state.Snapshot{}, ci.Errorf(ci.Internal, "cannot restore: %w", err)
	}
	current, err := viewAtEpoch(n.cfg.Store, job.lostEpoch)
	if err != nil {
		return state.Snapshot{}, ci.Errorf(ci.Internal, "cannot restore: %w", err)
	}
	snap, info, err := current.Rebase(job.file, job.by, state.Stamp{Wall: time.Now().UTC().Round(0)})
	job.info = info
	return snap, err
}

// viewAtEpoch returns the store's state, with its epoch and fence raised to those of epoch if they are lower.
// It does not change the store.
func viewAtEpoch(store *state.Store, epoch uint64) (*state.View, error) {
	v := store.View()
	if v.Cluster().Epoch >= epoch {
		return v, nil
	}
	var data bytes.Buffer
	if err := store.Snapshot().Persist(&data); err != nil {
		return nil, err
	}
	scratch := state.New()
	if err := scratch.Restore(&data); err != nil {
		return nil, err
	}
	for scratch.View().Cluster().Epoch < epoch {
		if err := scratch.Recover(scratch.View().Index()+1, nil, v.Stamp()); err != nil {
			return nil, err
		}
	}
	return scratch.View(), nil
}

// restore installs the job's snapshot through Raft. No term may be active.
func (n *Node) restore(job *restoreJob) error {
	if !n.isRaftLeader() {
		return n.notLeaderError()
	}
	// After the barrier, this node is the leader and has applied all acknowledged entries, so it knows every
	// fence and epoch that was issued.
	if err := n.raft.Barrier(restoreTimeout).Error(); err != nil {
		return n.raftError(err)
	}
	snap, err := n.rebase(job)
	if err != nil {
		return err
	}
	file, err := os.CreateTemp(n.cfg.Dir, restoreFiles)
	if err != nil {
		return ci.Errorf(ci.Internal, "cannot restore: %w", err)
	}
	defer func() { _, _ = file.Close(), os.Remove(file.Name()) }()
	if err := snap.Persist(file); err != nil {
		return ci.Errorf(ci.Internal, "cannot restore: %w", err)
	}
	size, err := file.Seek(0, io.SeekCurrent)
	if err == nil {
		_, err = file.Seek(0, io.SeekStart)
	}
	if err != nil {
		return ci.Errorf(ci.Internal, "cannot restore: %w", err)
	}
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: snap.Index(), Size: size}
	info := job.info
	if err := n.raft.Restore(meta, file, restoreTimeout); err != nil {
		err = ci.Errorf(ci.Unavailable, "the restore had started when it failed; check the epoch in `slipway cluster status` before you repeat it: %w", err)
		if !n.isRaftLeader() && n.cfg.Store.View().Cluster().Epoch == info.Epoch {
			// The state may be restored only on this node, and Raft would accept no entries from another
			// leader. After a restart it does, and failStop checks them against the snapshot.
			n.fail(err)
		}
		return err
	}
	n.cfg.Log.Warn("the state was restored from a snapshot", "by", job.by.String(), "epoch", info.Epoch, "taken_at_index", info.Index, "attempts_lost", info.Lost)
	return nil
}
