package api

import (
	"cmp"
	"context"
	"io"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/internal/auditkey"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	maxLogEntries     = 1000
	defaultLogEntries = 100
	snapshotPart      = 256 << 10 // bytes of a message
	// A whole state takes as long as the line to the caller needs: so long for a part of
	// one that is saved, and for all of one that is restored.
	savePart    = time.Minute
	restoreMost = 2 * time.Hour
)

// Coordinators is what operators can see and do of the coordinators' cluster. It works
// on any member.
type Coordinators interface {
	Status(ctx context.Context) *pb.GetClusterResponse
	Transfer(ctx context.Context, ref string) (leader string, err error)
	// Resign makes a member that is about to be removed let another one lead, and
	// returns its id; an error says why it cannot be spared.
	Resign(ctx context.Context, ref string, force bool) (node string, err error)
	// AwaitGone returns once a removed node is no member any more.
	AwaitGone(ctx context.Context, node string) error
	Entries(from uint64, limit int) (*pb.ListLogResponse, error)
	Save(ctx context.Context) (state.Snapshot, error)
	Restore(ctx context.Context, r io.Reader, by ci.Actor) (state.Rebased, error)
}

// clusterService is apart from API: its names would mix with those of the others.
type clusterService struct{ a *API }

// operator refuses whose token is of one tenant: the cluster is all tenants'.
func (s clusterService) operator(ctx context.Context) error {
	if who := s.a.cfg.Caller(ctx); who.Tenant != "" {
		return ci.Errorf(ci.Forbidden, "the token of %s is limited to tenant %s, and this call affects the entire cluster", who.Actor.Name, who.Tenant)
	}
	return nil
}

// GetCluster shows the members.
func (s clusterService) GetCluster(ctx context.Context, _ *pb.GetClusterRequest) (*pb.GetClusterResponse, error) {
	res := s.a.cfg.Coordinators.Status(ctx)
	if s.a.cfg.Caller(ctx).Tenant != "" && res.GetRotation() != nil {
		res.Rotation.WaitsFor = nil // it names the agents of other tenants
	}
	for _, m := range res.GetMembers() {
		if s.a.cfg.Caller(ctx).Tenant != "" {
			m.Warnings = nil // they name paths and the bucket
		}
		for _, warning := range m.GetWarnings() {
			res.Warnings = append(res.Warnings, "member "+m.GetNode()+": "+warning)
		}
	}
	if s.a.cfg.Caller(ctx).Tenant == "" {
		res.Warnings = append(res.Warnings, s.a.securityWarnings()...)
		res.Warnings = append(res.Warnings, s.a.oldAgentWarnings()...)
		res.Warnings = append(res.Warnings, s.a.cfg.Submitter.MemoryWarnings()...)
		res.Warnings = append(res.Warnings, certificateWarnings(s.a.cfg.Store.View())...)
		res.Warnings = append(res.Warnings, restoreWarnings(s.a.cfg.Store.View())...)
		res.Warnings = append(res.Warnings, auditkey.Warnings(s.a.cfg.Store.View())...)
	}
	res.Warnings = append(res.Warnings, newScalingView(s.a.cfg.Store.View(), s.a.cfg.Caller(ctx)).warnings()...)
	res.Warnings = append(res.Warnings, unhealthyHostWarnings(s.a.cfg.Store.View(), s.a.cfg.Caller(ctx))...)
	res.Warnings = append(res.Warnings, silentHostWarnings(s.a.cfg.Store.View(), s.a.cfg.Caller(ctx))...)
	res.Warnings = append(res.Warnings, s.a.bucketWarnings(ctx)...)
	res.Warnings = append(res.Warnings, s.a.stsWarnings(ctx)...)
	res.Warnings = append(res.Warnings, s.a.outlierWarnings(s.a.cfg.Caller(ctx))...)
	return res, nil
}

// TransferLeader makes another voter the leader.
func (s clusterService) TransferLeader(ctx context.Context, req *pb.TransferLeaderRequest) (*pb.TransferLeaderResponse, error) {
	if err := s.operator(ctx); err != nil {
		return nil, err
	}
	leader, err := s.a.cfg.Coordinators.Transfer(ctx, req.GetNode())
	if err != nil {
		return nil, err
	}
	return &pb.TransferLeaderResponse{Leader: leader}, nil
}

// RemoveMember takes a member out for good. What is committed is that it may not
// call any more; the leader takes it out of the members then.
func (s clusterService) RemoveMember(ctx context.Context, req *pb.RemoveMemberRequest) (*pb.RemoveMemberResponse, error) {
	if err := s.operator(ctx); err != nil {
		return nil, err
	}
	node, err := s.a.cfg.Coordinators.Resign(ctx, req.GetNode(), req.GetForce())
	if err != nil {
		return nil, err
	}
	err = s.a.propose(ctx, "", &state.RemoveNode{ID: node, Role: ci.NodeCoordinator, Note: req.GetReason()})
	// The leader can disconnect a member that removes itself before it has answered.
	answerLost := node == s.a.cfg.Info.Node && ci.KindOf(err) == ci.Unavailable
	if err != nil && !answerLost {
		return nil, err
	}
	stillMember := s.a.cfg.Coordinators.AwaitGone(ctx, node)
	if stillMember != nil {
		return nil, cmp.Or(err, stillMember)
	}
	return &pb.RemoveMemberResponse{Node: node}, nil
}

// RotateKeys begins to replace a secret of the cluster; with force it begins the next
// phase of what is replaced already.
func (s clusterService) RotateKeys(ctx context.Context, req *pb.RotateKeysRequest) (*pb.RotateKeysResponse, error) {
	if err := s.operator(ctx); err != nil {
		return nil, err
	}
	if req.GetWhat() == "audit" {
		if req.GetForce() {
			return nil, ci.FieldErrorf(ci.Invalid, "force", "force does not apply to the audit signing key, whose rotation waits for no node")
		}
		return &pb.RotateKeysResponse{}, auditService{s.a}.setKey(ctx, false)
	}
	what, ok := map[string]string{"gossip-key": state.KeyGossip, "ca": state.KeyAuthority}[req.GetWhat()]
	if !ok {
		return nil, ci.FieldErrorf(ci.Invalid, "what", "cannot replace %q: it is gossip-key, ca or audit", req.GetWhat())
	}
	if req.GetForce() {
		k := s.a.cfg.Store.View().Keys()
		if k.What != what || k.Phase == state.KeyRest {
			return nil, ci.FieldErrorf(ci.Conflict, "force", "cannot continue without the missing nodes: the %s is not being replaced", what)
		}
		return &pb.RotateKeysResponse{}, s.a.propose(ctx, "", &state.AdvanceKeys{Revision: k.Revision, Phase: k.Phase})
	}
	op, err := s.a.cfg.NewKeys(what)
	if err != nil {
		return nil, err
	}
	return &pb.RotateKeysResponse{}, s.a.propose(ctx, "", op)
}

// ListLog shows entries of the log.
func (s clusterService) ListLog(ctx context.Context, req *pb.ListLogRequest) (*pb.ListLogResponse, error) {
	if err := s.operator(ctx); err != nil {
		return nil, err
	}
	limit := int(req.GetLimit())
	switch {
	case limit < 0 || limit > maxLogEntries:
		return nil, ci.FieldErrorf(ci.Invalid, "limit", "limit %d is not between 1 and %d", limit, maxLogEntries)
	case limit == 0:
		limit = defaultLogEntries
	}
	return s.a.cfg.Coordinators.Entries(req.GetFrom(), limit)
}

// SaveSnapshot streams the whole state.
func (s clusterService) SaveSnapshot(ctx context.Context, _ *pb.SaveSnapshotRequest, stream *connect.ServerStream[pb.SaveSnapshotResponse]) error {
	if err := s.operator(ctx); err != nil {
		return err
	}
	if err := patiently(ctx, savePart); err != nil {
		return err
	}
	snap, err := s.a.cfg.Coordinators.Save(ctx)
	if err != nil {
		return err
	}
	cluster := snap.Cluster()
	patient := func() error { return patiently(ctx, savePart) }
	w := &sender{patient: patient, stream: stream, next: &pb.SaveSnapshotResponse{Cluster: cluster.ID, Epoch: cluster.Epoch, Index: snap.Index()}}
	if err := snap.Persist(w); err != nil {
		return err
	}
	if err := w.flush(); err != nil {
		return err
	}
	if s.a.cfg.SnapshotSaved != nil {
		s.a.cfg.SnapshotSaved()
	}
	return nil
}

// sender writes into the messages of a stream.
type sender struct {
	patient func() error // gives the next message its time
	stream  *connect.ServerStream[pb.SaveSnapshotResponse]
	next    *pb.SaveSnapshotResponse
}

// Write implements io.Writer.
func (s *sender) Write(p []byte) (int, error) {
	s.next.Data = append(s.next.Data, p...)
	if len(s.next.GetData()) < snapshotPart {
		return len(p), nil
	}
	return len(p), s.flush()
}

func (s *sender) flush() error {
	if err := s.patient(); err != nil {
		return err
	}
	err := s.stream.Send(s.next)
	s.next = &pb.SaveSnapshotResponse{}
	return err
}

// RestoreSnapshot puts a saved state in place of the present one.
func (s clusterService) RestoreSnapshot(ctx context.Context, stream *connect.ClientStream[pb.RestoreSnapshotRequest]) (*pb.RestoreSnapshotResponse, error) {
	if err := s.operator(ctx); err != nil {
		return nil, err
	}
	if err := patiently(ctx, restoreMost); err != nil {
		return nil, err
	}
	info, err := s.a.cfg.Coordinators.Restore(ctx, &received{stream: stream}, s.a.cfg.Caller(ctx).Actor)
	if err != nil {
		return nil, err
	}
	return &pb.RestoreSnapshotResponse{Epoch: info.Epoch, Index: info.Index, Lost: int32(info.Lost)}, nil
}

// received reads the messages of a stream as one.
type received struct {
	stream *connect.ClientStream[pb.RestoreSnapshotRequest]
	left   []byte
}

// Read implements io.Reader.
func (r *received) Read(p []byte) (int, error) {
	for len(r.left) == 0 {
		if !r.stream.Receive() {
			if err := r.stream.Err(); err != nil {
				return 0, err
			}
			return 0, io.EOF
		}
		r.left = r.stream.Msg().GetData()
	}
	n := copy(p, r.left)
	r.left = r.left[n:]
	return n, nil
}
