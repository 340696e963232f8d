package consensus

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/batch"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	// maxForward bounds a call between members, in bytes.
	maxForward = 2 * maxWaitingBytes
	// oldLeaderGrace is how long calls in flight to a member may continue after it has stopped being the
	// leader.
	oldLeaderGrace = 500 * time.Millisecond
)

var errLeaderGone = errors.New("that member is no longer the leader")

// leaderTracker holds the known leader, and a context that ends when that member stops being the leader.
// Without it, a call to a partitioned leader would block indefinitely.
type leaderTracker struct {
	mu     sync.Mutex
	leader string
	since  time.Time // when leader last changed
	ctx    context.Context
	cancel context.CancelCauseFunc
}

// absentFor returns how long no leader has been known.
func (f *leaderTracker) absentFor() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.leader != "" || f.since.IsZero() {
		return 0
	}
	return time.Since(f.since)
}

// update records and returns the current leader ("" for none) and its context. It calls leaderID under the
// lock, so that concurrent callers cannot store a stale value.
func (f *leaderTracker) update(base context.Context, leaderID func() string) (leader string, leaderCtx context.Context) {
	f.mu.Lock()
	defer f.mu.Unlock()
	leader = leaderID()
	if f.ctx != nil && f.leader == leader {
		return f.leader, f.ctx
	}
	if cancel := f.cancel; cancel != nil {
		time.AfterFunc(oldLeaderGrace, func() { cancel(errLeaderGone) })
	}
	f.leader = leader
	f.since = time.Now()
	f.ctx, f.cancel = context.WithCancelCause(base)
	return f.leader, f.ctx
}

// WhileLeads returns a context that ends with ctx, or soon after this node learns that the member is no
// longer the leader. The caller must call done.
func (n *Node) WhileLeads(ctx context.Context, leader string) (leaderCtx context.Context, done func()) {
	leaderCtx, cancel := context.WithCancelCause(ctx)
	// Refresh first, because Raft's notification arrives after LeaderID has changed.
	now, ends := n.refreshLeader()
	if now != leader {
		cancel(errLeaderGone)
		return leaderCtx, func() {}
	}
	stop := context.AfterFunc(ends, func() { cancel(context.Cause(ends)) })
	return leaderCtx, func() {
		stop()
		cancel(nil)
	}
}

// LeaderID returns the id of the leader that this node knows of, which may be
// this node.
func (n *Node) LeaderID() (node string, ok bool) {
	_, id := n.raft.LeaderWithID()
	return string(id), id != ""
}

// remoteLeader returns the leader's ID, or an error unless another member is the leader.
func (n *Node) remoteLeader() (leader string, err error) {
	leader, ok := n.LeaderID()
	if !ok || leader == n.cfg.ID {
		return "", n.notLeaderError()
	}
	return leader, nil
}

func (n *Node) peerLog(leader string) slipwayv1connect.PeerLogServiceClient {
	return slipwayv1connect.NewPeerLogServiceClient(&http.Client{Transport: n.Transport()}, "https://"+leader,
		connect.WithReadMaxBytes(maxForward), connect.WithSendMaxBytes(maxForward))
}

// proposeRemote forwards commands to the leader and waits until this node has applied them.
func (n *Node) proposeRemote(ctx context.Context, cmds []state.Packed) []outcome {
	outs := n.forward(ctx, cmds)
	var last uint64
	for _, o := range outs {
		last = max(last, o.index)
	}
	err := n.WaitApplied(ctx, last)
	for i := range outs {
		if err != nil && outs[i].err == nil {
			outs[i].err = err
		}
	}
	return outs
}

func failAll(count int, err error) []outcome {
	outs := make([]outcome, count)
	for i := range outs {
		outs[i].err = err
	}
	return outs
}

// forwardResult holds the outcomes of one caller's commands.
type forwardResult struct {
	outs []outcome
	// resend means that the leader refused the request, possibly because of another caller's command. The
	// caller must send its commands separately.
	resend bool
}

// forward sends commands to the leader, in one request with those of concurrent callers.
func (n *Node) forward(ctx context.Context, cmds []state.Packed) []outcome {
	bytes := 0
	for _, c := range cmds {
		bytes += len(c)
	}
	got, err := n.forwards.Do(ctx, cmds, bytes)
	switch {
	case errors.Is(err, batch.ErrUnanswered):
		err = contextError(ctx, unknownOutcome)
	case err != nil && ctx.Err() != nil:
		err = contextError(ctx, "nothing was changed")
	case err != nil:
		err = errStopping
	case got.resend:
		got.outs, err = n.send(ctx, cmds)
	}
	if err != nil {
		return failAll(len(cmds), err)
	}
	return got.outs
}

var errStopping = ci.Errorf(ci.Unavailable, "this coordinator is stopping; nothing was changed, try again")

// sendGroups sends several callers' commands in one request. ctx ends with the node.
func (n *Node) sendGroups(ctx context.Context, groups [][]state.Packed) []forwardResult {
	cmds := slices.Concat(groups...)
	outs, err := n.send(ctx, cmds)
	if err != nil && ci.KindOf(err) == ci.Canceled { // no caller has canceled
		err = ci.Errorf(ci.Unavailable, "this coordinator is stopping; %s", unknownOutcome)
	}
	if err != nil {
		outs = failAll(len(cmds), err)
	}
	results := make([]forwardResult, len(groups))
	for i, g := range groups {
		first := outs[0]
		results[i] = forwardResult{outs[:len(g):len(g)], len(groups) > 1 && first.index == 0 && first.err != nil && ci.KindOf(first.err) == ci.Invalid}
		outs = outs[len(g):]
	}
	return results
}

func (n *Node) send(ctx context.Context, cmds []state.Packed) ([]outcome, error) {
	leader, err := n.remoteLeader()
	if err != nil {
		return nil, err
	}
	entry, err := state.PackEntry(state.Stamp{}, cmds)
	if err != nil {
		return nil, ci.Errorf(ci.Internal, "cannot propose changes: %w", err)
	}
	leaderCtx, done := n.WhileLeads(ctx, leader)
	defer done()
	if leaderCtx.Err() != nil && ctx.Err() == nil {
		return nil, n.notLeaderError() // the leader has just changed
	}
	res, err := n.peerLog(leader).Propose(leaderCtx, &pb.PeerProposeRequest{Entry: entry})
	if err != nil {
		return nil, forwardError(ctx, leader, err)
	}
	if len(res.GetOutcomes()) != len(cmds) {
		return nil, ci.Errorf(ci.Internal, "leader %s answered %d of %d changes; %s", leader, len(res.GetOutcomes()), len(cmds), unknownOutcome)
	}
	outs := make([]outcome, len(cmds))
	for i, o := range res.GetOutcomes() {
		outs[i] = outcomeFrom(o)
	}
	return outs, nil
}

// verifyRemote asks the leader to verify its leadership, and catches up with it.
func (n *Node) verifyRemote(ctx context.Context) error {
	leader, err := n.remoteLeader()
	if err != nil {
		return err
	}
	leaderCtx, done := n.WhileLeads(ctx, leader)
	defer done()
	res, err := n.peerLog(leader).Verify(leaderCtx, &pb.PeerVerifyRequest{})
	if err != nil {
		return forwardError(ctx, leader, err)
	}
	return n.WaitApplied(ctx, res.GetIndex())
}

// forwardError classifies the error of a call to the leader. If the response was lost, the outcome is
// unknown.
func forwardError(ctx context.Context, leader string, err error) error {
	switch {
	case Unsent(err):
		return ci.Errorf(ci.Unavailable, "cannot reach the leader %s; nothing was changed, try again: %w", leader, err)
	case connect.IsWireError(err): // the leader rejected the entire request
		if err = wire.FromConnect(err); ci.KindOf(err) == ci.Unavailable {
			return unsent{err} // it is not the leader, or its term has not begun
		}
		return err
	case ctx.Err() != nil:
		return contextError(ctx, unknownOutcome)
	}
	return ci.Errorf(ci.Unavailable, "the response of the leader %s was lost; %s: %w", leader, unknownOutcome, err)
}

// PeerHandler serves PeerLogService to the other members.
func (n *Node) PeerHandler() (path string, handler http.Handler) {
	opts := append(wire.HandlerOptions(n.cfg.Log), connect.WithReadMaxBytes(maxForward))
	path, inner := slipwayv1connect.NewPeerLogServiceHandler(peerLog{n}, opts...)
	return path, n.Members(inner)
}

// peerLog handles forwarded calls. It never forwards them again, because two members that each consider the
// other the leader would loop.
type peerLog struct{ n *Node }

// Propose implements PeerLogService.
func (p peerLog) Propose(ctx context.Context, req *pb.PeerProposeRequest) (*pb.PeerProposeResponse, error) {
	cmds, err := state.SplitEntry(req.GetEntry())
	var ws []*request
	if err == nil {
		ws, err = unpackAll(cmds)
	}
	if err != nil {
		return nil, ci.Errorf(ci.Invalid, "the leader cannot read these changes; nothing was changed: %w", err)
	}
	outs, open := p.n.enqueueAndWait(ctx, ws, make([]outcome, len(ws)))
	if !open || len(outs) > 0 && allUnsent(outs) {
		return nil, p.n.notLeaderError()
	}
	res := &pb.PeerProposeResponse{}
	for _, o := range outs {
		res.Outcomes = append(res.Outcomes, outcomeMessage(o))
	}
	return res, nil
}

// Verify implements PeerLogService.
func (p peerLog) Verify(ctx context.Context, _ *pb.PeerVerifyRequest) (*pb.PeerVerifyResponse, error) {
	out, open := p.n.verifyLocal(ctx)
	switch {
	case !open:
		return nil, p.n.notLeaderError()
	case out.err != nil:
		return nil, out.err
	}
	return &pb.PeerVerifyResponse{Index: out.index}, nil
}

func outcomeMessage(o outcome) *pb.PeerOutcome {
	m := &pb.PeerOutcome{Index: o.index}
	if o.err == nil {
		return m
	}
	m.Kind, m.Message = ci.KindOf(o.err).String(), o.err.Error()
	e, isKnown := errors.AsType[*ci.Error](o.err)
	if isKnown {
		m.Field = e.Field
	}
	return m
}

func outcomeFrom(m *pb.PeerOutcome) outcome {
	o := outcome{index: m.GetIndex()}
	if m.GetKind() == "" {
		return o
	}
	kind, known := ci.ParseKind(m.GetKind())
	if !known {
		kind = ci.Internal
	}
	o.err = ci.RestoreBackPressure(&ci.Error{Kind: kind, Field: m.GetField(), Msg: m.GetMessage()})
	return o
}
