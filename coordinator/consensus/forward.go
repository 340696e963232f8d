package consensus

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/slipway-ci/slipway/coordinator/internal/base/backpressure"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/internal/cluster/batch"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	// maxForward bounds a call between members, in bytes.
	maxForward = 2 * maxWaitingBytes
	// lateLeader is how long calls in flight may still be answered by a member
	// after another one, or none, was found to lead.
	lateLeader = 500 * time.Millisecond
)

var errLeaderGone = errors.New("that member does not lead any more")

// following is the leader that this node knows of, and a context that ends when
// it is not the leader any more: a call to a member that the network has
// swallowed would wait for ever.
type following struct {
	mu     sync.Mutex
	leader string
	ctx    context.Context
	cancel context.CancelCauseFunc
}

// see takes note of who leads now; empty is nobody. It asks under its lock, so
// that of two who look at once the later one's answer stays.
func (f *following) see(base context.Context, who func() string) (leader string, while context.Context) {
	f.mu.Lock()
	defer f.mu.Unlock()
	leader = who()
	if f.ctx != nil && f.leader == leader {
		return f.leader, f.ctx
	}
	if cancel := f.cancel; cancel != nil {
		time.AfterFunc(lateLeader, func() { cancel(errLeaderGone) })
	}
	f.leader = leader
	f.ctx, f.cancel = context.WithCancelCause(base)
	return f.leader, f.ctx
}

// WhileLeads returns a context that ends with ctx and soon after this node has
// heard that the member does not lead any more. The caller must call done.
func (n *Node) WhileLeads(ctx context.Context, leader string) (while context.Context, done func()) {
	while, cancel := context.WithCancelCause(ctx)
	// The trap: raft tells of a new leader a little after LeaderID names it.
	now, ends := n.seeLeader()
	if now != leader {
		cancel(errLeaderGone)
		return while, func() {}
	}
	stop := context.AfterFunc(ends, func() { cancel(context.Cause(ends)) })
	return while, func() {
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

// other returns the leader when it is another member.
func (n *Node) other() (leader string, err error) {
	leader, ok := n.LeaderID()
	if !ok || leader == n.cfg.ID {
		return "", n.notLeading()
	}
	return leader, nil
}

func (n *Node) peerLog(leader string) slipwayv1connect.PeerLogServiceClient {
	return slipwayv1connect.NewPeerLogServiceClient(&http.Client{Transport: n.Transport()}, "https://"+leader,
		connect.WithReadMaxBytes(maxForward), connect.WithSendMaxBytes(maxForward))
}

// proposeThere sends commands to the leader and waits until this node has
// applied what they became.
func (n *Node) proposeThere(ctx context.Context, cmds []state.Packed) []outcome {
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

func all(count int, err error) []outcome {
	outs := make([]outcome, count)
	for i := range outs {
		outs[i].err = err
	}
	return outs
}

// forwarded is what became of one caller's commands.
type forwarded struct {
	outs []outcome
	// alone means that the leader refused them, possibly for another caller's command.
	alone bool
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
		err = gaveUp(ctx, unknownOutcome)
	case err != nil && ctx.Err() != nil:
		err = gaveUp(ctx, "nothing was changed")
	case err != nil:
		err = errStopping
	case got.alone:
		got.outs, err = n.send(ctx, cmds)
	}
	if err != nil {
		return all(len(cmds), err)
	}
	return got.outs
}

var errStopping = ci.Errorf(ci.Unavailable, "this coordinator is stopping; nothing was changed, try again")

// sendGroups sends several callers' commands in one request. ctx ends with the node.
func (n *Node) sendGroups(ctx context.Context, groups [][]state.Packed) []forwarded {
	cmds := slices.Concat(groups...)
	outs, err := n.send(ctx, cmds)
	if err != nil && ci.KindOf(err) == ci.Canceled { // no caller has canceled
		err = ci.Errorf(ci.Unavailable, "this coordinator is stopping; %s", unknownOutcome)
	}
	if err != nil {
		outs = all(len(cmds), err)
	}
	results := make([]forwarded, len(groups))
	for i, g := range groups {
		first := outs[0]
		results[i] = forwarded{outs[:len(g):len(g)], len(groups) > 1 && first.index == 0 && first.err != nil && ci.KindOf(first.err) == ci.Invalid}
		outs = outs[len(g):]
	}
	return results
}

func (n *Node) send(ctx context.Context, cmds []state.Packed) ([]outcome, error) {
	leader, err := n.other()
	if err != nil {
		return nil, err
	}
	entry, err := state.PackEntry(state.Stamp{}, cmds)
	if err != nil {
		return nil, ci.Errorf(ci.Internal, "cannot propose changes: %w", err)
	}
	while, done := n.WhileLeads(ctx, leader)
	defer done()
	if while.Err() != nil && ctx.Err() == nil {
		return nil, n.notLeading() // the leader has just changed
	}
	res, err := n.peerLog(leader).Propose(while, &pb.PeerProposeRequest{Entry: entry})
	if err != nil {
		return nil, forwardFailed(ctx, leader, err)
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

// verifyThere has the leader prove that it is one, and catches up with it.
func (n *Node) verifyThere(ctx context.Context) error {
	leader, err := n.other()
	if err != nil {
		return err
	}
	while, done := n.WhileLeads(ctx, leader)
	defer done()
	res, err := n.peerLog(leader).Verify(while, &pb.PeerVerifyRequest{})
	if err != nil {
		return forwardFailed(ctx, leader, err)
	}
	return n.WaitApplied(ctx, res.GetIndex())
}

// forwardFailed says what a call to the leader may have done: an answer that was
// lost on the way is an unknown outcome.
func forwardFailed(ctx context.Context, leader string, err error) error {
	switch {
	case Unsent(err):
		return ci.Errorf(ci.Unavailable, "cannot reach the leader %s; nothing was changed, try again: %w", leader, err)
	case connect.IsWireError(err): // the leader's own word, about the whole call
		if err = wire.FromConnect(err); ci.KindOf(err) == ci.Unavailable {
			return unsent{err} // it does not lead, or not yet
		}
		return err
	case ctx.Err() != nil:
		return gaveUp(ctx, unknownOutcome)
	}
	return ci.Errorf(ci.Unavailable, "the answer of the leader %s was lost; %s: %w", leader, unknownOutcome, err)
}

// PeerHandler serves the log to the other members, below its path.
func (n *Node) PeerHandler() (path string, handler http.Handler) {
	opts := append(wire.HandlerOptions(n.cfg.Log), connect.WithReadMaxBytes(maxForward))
	path, inner := slipwayv1connect.NewPeerLogServiceHandler(peerLog{n}, opts...)
	return path, n.Members(inner)
}

// peerLog answers other members. It never hands a call on: two members that
// each take the other for the leader would do so for ever.
type peerLog struct{ n *Node }

// Propose implements PeerLogService.
func (p peerLog) Propose(ctx context.Context, req *pb.PeerProposeRequest) (*pb.PeerProposeResponse, error) {
	cmds, err := state.SplitEntry(req.GetEntry())
	var ws []*waiting
	if err == nil {
		ws, err = unpackAll(cmds)
	}
	if err != nil {
		return nil, ci.Errorf(ci.Invalid, "the leader cannot read these changes; nothing was changed: %w", err)
	}
	outs, open := p.n.enterAll(ctx, ws, make([]outcome, len(ws)))
	if !open || len(outs) > 0 && untaken(outs) {
		return nil, p.n.notLeading()
	}
	res := &pb.PeerProposeResponse{}
	for _, o := range outs {
		res.Outcomes = append(res.Outcomes, outcomeMessage(o))
	}
	return res, nil
}

// Verify implements PeerLogService.
func (p peerLog) Verify(ctx context.Context, _ *pb.PeerVerifyRequest) (*pb.PeerVerifyResponse, error) {
	out, open := p.n.verifyHere(ctx)
	switch {
	case !open:
		return nil, p.n.notLeading()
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
	if e := (*ci.Error)(nil); errors.As(o.err, &e) {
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
	o.err = backpressure.Restore(&ci.Error{Kind: kind, Field: m.GetField(), Msg: m.GetMessage()})
	return o
}
