package api

import (
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/identity/auditkey"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	maxLogEntries     = 1000
	defaultLogEntries = 100
	snapshotPart      = 256 << 10 // bytes of a message
	// A snapshot can take long on a slow connection. savePartTimeout applies to each message of a save, and
	// restoreTimeout to an entire restore.
	savePartTimeout = time.Minute
	restoreTimeout  = 2 * time.Hour
)

// Coordinators inspects and administers the cluster of coordinators. It works on any member.
type Coordinators interface {
	Status(ctx context.Context) *pb.GetClusterResponse
	Transfer(ctx context.Context, ref string) (leader string, err error)
	// Resign moves leadership away from a member that is about to be removed, and returns that member's ID. It fails
	// if the cluster cannot spare the member.
	Resign(ctx context.Context, ref string, force bool) (node string, err error)
	// AwaitGone returns once a removed node is no longer a member.
	AwaitGone(ctx context.Context, node string) error
	Entries(from uint64, limit int) (*pb.ListLogResponse, error)
	Save(ctx context.Context) (state.Snapshot, error)
	Restore(ctx context.Context, r io.Reader, by ci.Actor) (state.Rebased, error)
}

// clusterService serves ClusterService. It is a separate type so that its method names do not clash with API's.
type clusterService struct{ a *API }

// requireOperator refuses a caller that is limited to a tenant, because all tenants share the cluster.
func (s clusterService) requireOperator(ctx context.Context) error {
	if who := s.a.cfg.Caller(ctx); who.Tenant != "" {
		return ci.Errorf(ci.Forbidden, "the token of %s is limited to tenant %s, and this call affects the entire cluster", who.Actor.Name, who.Tenant)
	}
	return nil
}

// GetCluster returns the members and the cluster's warnings.
func (s clusterService) GetCluster(ctx context.Context, _ *pb.GetClusterRequest) (*pb.GetClusterResponse, error) {
	res := s.a.cfg.Coordinators.Status(ctx)
	if s.a.cfg.Caller(ctx).Tenant != "" && res.GetRotation() != nil {
		res.Rotation.WaitsFor = nil // it names the agents of other tenants
	}
	report := s.a.cfg.Clocks()
	addMemberClocks(res, report)
	addAgentClocks(res, report, s.a.cfg.Store.View(), s.a.cfg.Caller(ctx))
	for _, m := range slices.Concat(res.GetMembers(), res.GetDropped()) {
		if s.a.cfg.Caller(ctx).Tenant != "" {
			m.Warnings = nil // they name paths and the bucket
		}
		for _, warning := range m.GetWarnings() {
			res.Warnings = append(res.Warnings, "member "+m.GetNode()+": "+warning)
		}
	}
	if s.a.cfg.Caller(ctx).Tenant == "" {
		res.Warnings = append(res.Warnings, s.a.securityWarnings()...)
		res.Warnings = append(res.Warnings, s.a.cfg.Submitter.MemoryWarnings()...)
		res.Warnings = append(res.Warnings, certificateWarnings(s.a.cfg.Store.View())...)
		res.Warnings = append(res.Warnings, restoreWarnings(s.a.cfg.Store.View())...)
		res.Warnings = append(res.Warnings, auditkey.Warnings(s.a.cfg.Store.View())...)
	}
	res.Warnings = append(res.Warnings, newScalingView(s.a.cfg.Store.View(), s.a.cfg.Caller(ctx)).warnings()...)
	res.Warnings = append(res.Warnings, unhealthyHostWarnings(s.a.cfg.Store.View(), s.a.cfg.Caller(ctx))...)
	res.Warnings = append(res.Warnings, silentHostWarnings(s.a.cfg.Store.View(), s.a.cfg.Caller(ctx))...)
	res.Warnings = append(res.Warnings, longStepWarnings(s.a.cfg.Store.View(), s.a.cfg.Caller(ctx).sees, s.a.cfg.Now())...)
	res.Warnings = append(res.Warnings, s.a.bucketWarnings(ctx)...)
	res.Warnings = append(res.Warnings, s.a.stsWarnings(ctx)...)
	res.Warnings = append(res.Warnings, s.a.outlierWarnings(s.a.cfg.Caller(ctx))...)
	return res, nil
}

// TransferLeader makes another voter the leader.
func (s clusterService) TransferLeader(ctx context.Context, req *pb.TransferLeaderRequest) (*pb.TransferLeaderResponse, error) {
	if err := s.requireOperator(ctx); err != nil {
		return nil, err
	}
	leader, err := s.a.cfg.Coordinators.Transfer(ctx, req.GetNode())
	if err != nil {
		return nil, err
	}
	return &pb.TransferLeaderResponse{Leader: leader}, nil
}

// RemoveMember permanently removes a coordinator. It commits the revocation of the node's access, and the leader then
// removes the node from the Raft configuration.
func (s clusterService) RemoveMember(ctx context.Context, req *pb.RemoveMemberRequest) (*pb.RemoveMemberResponse, error) {
	if err := s.requireOperator(ctx); err != nil {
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

// RotateKeys starts rotating a cluster key. With force, it advances a rotation in progress to its next phase.
func (s clusterService) RotateKeys(ctx context.Context, req *pb.RotateKeysRequest) (*pb.RotateKeysResponse, error) {
	if err := s.requireOperator(ctx); err != nil {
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

// ListLog returns entries of the replicated log.
func (s clusterService) ListLog(ctx context.Context, req *pb.ListLogRequest) (*pb.ListLogResponse, error) {
	if err := s.requireOperator(ctx); err != nil {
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
	if err := s.requireOperator(ctx); err != nil {
		return err
	}
	if err := extendDeadline(ctx, savePartTimeout); err != nil {
		return err
	}
	snap, err := s.a.cfg.Coordinators.Save(ctx)
	if err != nil {
		return err
	}
	cluster := snap.Cluster()
	extend := func() error { return extendDeadline(ctx, savePartTimeout) }
	w := &snapshotWriter{extend: extend, stream: stream, next: &pb.SaveSnapshotResponse{Cluster: cluster.ID, Epoch: cluster.Epoch, Index: snap.Index()}}
	if err := snap.Persist(w); err != nil {
		return err
	}
	if err := w.flush(); err != nil {
		return err
	}
	s.a.cfg.SnapshotSaved()
	return nil
}

// snapshotWriter splits a snapshot into stream messages.
type snapshotWriter struct {
	extend func() error // extends the deadline for the next message
	stream *connect.ServerStream[pb.SaveSnapshotResponse]
	next   *pb.SaveSnapshotResponse
}

// Write implements io.Writer.
func (s *snapshotWriter) Write(p []byte) (int, error) {
	s.next.Data = append(s.next.Data, p...)
	if len(s.next.GetData()) < snapshotPart {
		return len(p), nil
	}
	return len(p), s.flush()
}

func (s *snapshotWriter) flush() error {
	if err := s.extend(); err != nil {
		return err
	}
	err := s.stream.Send(s.next)
	s.next = &pb.SaveSnapshotResponse{}
	return err
}

// RestoreSnapshot replaces the state with a saved snapshot.
func (s clusterService) RestoreSnapshot(ctx context.Context, stream *connect.ClientStream[pb.RestoreSnapshotRequest]) (*pb.RestoreSnapshotResponse, error) {
	if err := s.requireOperator(ctx); err != nil {
		return nil, err
	}
	end := time.Now().Add(restoreTimeout)
	upload := &snapshotReader{
		stream:          stream,
		timeout:         s.a.receiveTimeout,
		setReadDeadline: func(deadline time.Time) error { return setDeadlines(ctx, deadline, end) },
	}
	if err := upload.setReadDeadline(time.Time{}); err != nil {
		return nil, err
	}
	info, err := s.a.cfg.Coordinators.Restore(ctx, upload, s.a.cfg.Caller(ctx).Actor)
	if err != nil {
		return nil, err
	}
	return &pb.RestoreSnapshotResponse{Epoch: info.Epoch, Index: info.Index, Lost: int32(info.Lost)}, nil
}

// snapshotReader concatenates the data of a stream's messages.
type snapshotReader struct {
	stream          *connect.ClientStream[pb.RestoreSnapshotRequest]
	timeout         time.Duration // for each message
	setReadDeadline func(time.Time) error
	left            []byte
}

// receive returns the next message's data, or io.EOF.
func (r *snapshotReader) receive() ([]byte, error) {
	if err := r.setReadDeadline(time.Now().Add(r.timeout)); err != nil {
		return nil, err
	}
	received := r.stream.Receive()
	if err := r.stream.Err(); err != nil {
		return nil, err
	}
	// A deadline that expired during the restore would cancel the request's context.
	if err := r.setReadDeadline(time.Time{}); err != nil {
		return nil, err
	}
	if !received {
		return nil, io.EOF
	}
	return r.stream.Msg().GetData(), nil
}

// Read implements io.Reader.
func (r *snapshotReader) Read(p []byte) (int, error) {
	for len(r.left) == 0 {
		data, err := r.receive()
		if err != nil {
			return 0, err
		}
		r.left = data
	}
	n := copy(p, r.left)
	r.left = r.left[n:]
	return n, nil
}
