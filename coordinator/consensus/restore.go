package consensus

import (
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
	snapshotPart = 256 << 10 // bytes of a message
	// restoreWithin is how long raft may take until it begins with each part of it: a large
	// state is copied in between.
	restoreWithin = 10 * time.Minute
	restoreFiles  = "restore-*"
)

// Save returns the whole state, with everything in it that was acknowledged
// before the call. Writing it out holds nothing up.
func (n *Node) Save(ctx context.Context) (state.Snapshot, error) {
	if err := n.Verify(ctx); err != nil {
		return state.Snapshot{}, err
	}
	return n.cfg.Store.Snapshot(), nil
}

// Restore puts the saved state that r holds in place of the present one, on all
// members, and begins a new epoch. The leader's term ends and begins anew, for
// what it knows is of another state.
func (n *Node) Restore(ctx context.Context, r io.Reader, by ci.Actor) (state.Rebased, error) {
	if n.IsLeader() {
		return n.restoreHere(ctx, r, by)
	}
	leader, err := n.other()
	if err != nil {
		return state.Rebased{}, err
	}
	stream, err := n.membershipClient(leader).Restore(ctx)
	if err != nil {
		return state.Rebased{}, wire.FromConnect(err)
	}
	req := &pb.RestoreRequest{ActorKind: string(by.Kind), ActorName: by.Name}
	for part := make([]byte, snapshotPart); ; {
		got, err := io.ReadFull(r, part)
		over := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		if err != nil && !over {
			return state.Rebased{}, err
		}
		req.Data = part[:got]
		if serr := stream.Send(req); serr != nil || over {
			break // where sending failed, the answer says why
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
func (h hello) Restore(ctx context.Context, s *connect.ClientStream[pb.RestoreRequest]) (*pb.RestoreResponse, error) {
	if !h.n.IsLeader() {
		return nil, h.n.notLeading()
	}
	r := &parts{stream: s}
	if !r.next() {
		return nil, ci.Errorf(ci.Invalid, "cannot restore: no snapshot came: %w", errors.Join(io.ErrUnexpectedEOF, s.Err()))
	}
	by := ci.Actor{Kind: ci.ActorKind(s.Msg().GetActorKind()), Name: s.Msg().GetActorName()}
	info, err := h.n.restoreHere(ctx, r, by)
	if err != nil {
		return nil, err
	}
	return &pb.RestoreResponse{Epoch: info.Epoch, Index: info.Index, Lost: int32(info.Lost)}, nil
}

// parts reads the messages of a stream as one.
type parts struct {
	stream *connect.ClientStream[pb.RestoreRequest]
	left   []byte
}

func (p *parts) next() bool {
	if !p.stream.Receive() {
		return false
	}
	p.left = p.stream.Msg().GetData()
	return true
}

// Read implements io.Reader.
func (p *parts) Read(b []byte) (int, error) {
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

// restoration is what the loop that begins and ends terms is asked to do between
// two of them.
type restoration struct {
	file *os.File // as it was saved
	by   ci.Actor
	done chan error
	info state.Rebased
}

// restoreHere hands the restoration to watchTerms: no term may be served
// meanwhile. So everything comes over the network, and is looked at, before that.
func (n *Node) restoreHere(ctx context.Context, r io.Reader, by ci.Actor) (state.Rebased, error) {
	file, err := os.CreateTemp(n.cfg.Dir, restoreFiles)
	if err != nil {
		return state.Rebased{}, ci.Errorf(ci.Internal, "cannot restore: %w", err)
	}
	defer func() { _, _ = file.Close(), os.Remove(file.Name()) }()
	if _, err := io.Copy(file, r); err != nil {
		return state.Rebased{}, ci.Errorf(ci.Unavailable, "cannot restore: the snapshot arrived incomplete, and nothing was changed: %w", err)
	}
	job := &restoration{file: file, by: by, done: make(chan error, 1)}
	if _, err := n.rebase(job); err != nil {
		return state.Rebased{}, err
	}
	select {
	case n.restoring <- job:
	case <-n.ctx.Done():
		return state.Rebased{}, n.notLeading()
	case <-ctx.Done():
		return state.Rebased{}, gaveUp(ctx, "nothing was changed")
	}
	if err := <-job.done; err != nil {
		return state.Rebased{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, leaderWithin)
	defer cancel()
	if err := n.WaitLeader(ctx); err != nil {
		return job.info, ci.Errorf(ci.Unavailable, "the state was restored, and this is epoch %d; but the cluster does not take changes yet: %w", job.info.Epoch, err)
	}
	return job.info, nil
}

// rebase reads the state that comes after that of now.
func (n *Node) rebase(job *restoration) (state.Snapshot, error) {
	if _, err := job.file.Seek(0, io.SeekStart); err != nil {
		return state.Snapshot{}, ci.Errorf(ci.Internal, "cannot restore: %w", err)
	}
	snap, info, err := n.cfg.Store.View().Rebase(job.file, job.by, state.Stamp{Wall: time.Now().UTC().Round(0)})
	job.info = info
	return snap, err
}

// restore does it, with no term served.
func (n *Node) restore(job *restoration) error {
	if !n.isRaftLeader() {
		return n.notLeading()
	}
	// All that was acknowledged is applied, and this node leads: then nobody else
	// can have given out a fence or an epoch that is not seen here.
	if err := n.raft.Barrier(restoreWithin).Error(); err != nil {
		return n.raftFailed(err)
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
	if err := n.raft.Restore(meta, file, restoreWithin); err != nil {
		err = ci.Errorf(ci.Unavailable, "the restore had started when it failed; check the epoch in `slipway cluster status` before you repeat it: %w", err)
		if !n.isRaftLeader() && n.cfg.Store.View().Cluster().Epoch == info.Epoch {
			// The state is restored here, and perhaps nowhere else. Raft would take no entry of
			// another leader; after a start it does, and failStop sees whether they fit.
			n.fail(err)
		}
		return err
	}
	n.cfg.Log.Warn("the state was restored from a snapshot", "by", job.by.String(), "epoch", info.Epoch, "taken_at_index", info.Index, "attempts_lost", info.Lost)
	return nil
}
