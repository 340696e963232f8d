package dispatch

import (
	"context"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Members gives dispatch access to the cluster's coordinators. The zero value describes a single coordinator.
type Members struct {
	// InTerm binds ctx to this node's leadership term. It returns false if this node is not the leader.
	InTerm func(ctx context.Context) (context.Context, bool)
	// Leader returns the current leader, as far as this node knows.
	Leader func() (node string, ok bool)
	// WhileLeads returns a context that ends when the given member stops being the leader.
	WhileLeads func(ctx context.Context, leader string) (context.Context, func())
	// Others returns the ids of the other members.
	Others func() []string
	// Transport carries calls to members: https://<node id>/.
	Transport http.RoundTripper
}

func (m Members) withDefaults() Members {
	if m.InTerm == nil {
		m.InTerm = func(ctx context.Context) (context.Context, bool) { return ctx, true }
	}
	if m.Others == nil {
		m.Others = func() []string { return nil }
	}
	return m
}

func (m Members) client(node string) slipwayv1connect.PeerDispatchServiceClient {
	return slipwayv1connect.NewPeerDispatchServiceClient(&http.Client{Transport: m.Transport}, "https://"+node,
		connect.WithInterceptors(wire.ClientErrors()), connect.WithReadMaxBytes(maxMessage))
}

// PeerHandler serves PeerDispatchService to the other members. It does not authenticate requests, so the
// caller must restrict access to it.
func (s *Service) PeerHandler() (path string, handler http.Handler) {
	opts := append(wire.HandlerOptions(s.cfg.Log), connect.WithReadMaxBytes(maxHeartbeatBatchBytes))
	return slipwayv1connect.NewPeerDispatchServiceHandler(peerService{s}, opts...)
}

// maxHeartbeatBatchBytes limits a batch of heartbeats from another member.
const maxHeartbeatBatchBytes = 64 << 20

// peerService handles requests from other members locally. It never forwards them again.
type peerService struct{ s *Service }

// Beats implements PeerDispatchService.
func (p peerService) Beats(ctx context.Context, req *pb.PeerBeatsRequest) (*pb.PeerBeatsResponse, error) {
	term, isLeader := p.s.cfg.Members.InTerm(ctx)
	if !isLeader {
		return nil, ci.Errorf(ci.Unavailable, "this coordinator is not the leader")
	}
	batch := make([]*heartbeat, len(req.GetBeats()))
	for i, b := range req.GetBeats() {
		batch[i] = &heartbeat{agent: ci.AgentID(b.GetAgent()), req: b.GetHeartbeat()}
	}
	known, err := p.s.commitHeartbeats(term, batch)
	return &pb.PeerBeatsResponse{Known: known}, err
}

// forwardHeartbeats sends a batch to the leader. Without a leader, no heartbeat is acknowledged.
func (s *Service) forwardHeartbeats(ctx context.Context, batch []*heartbeat) (known []bool, err error) {
	leader, ok := s.cfg.Members.Leader()
	if !ok {
		return nil, ci.Errorf(ci.Unavailable, "the cluster has no leader at the moment, so heartbeats cannot be acknowledged")
	}
	req := &pb.PeerBeatsRequest{}
	for _, b := range batch {
		req.Beats = append(req.Beats, &pb.PeerBeat{Agent: string(b.agent), Heartbeat: b.req})
	}
	ctx, done := s.cfg.Members.WhileLeads(ctx, leader)
	defer done()
	res, err := s.cfg.Members.client(leader).Beats(ctx, req)
	switch {
	case err != nil:
		return nil, ci.Errorf(ci.Unavailable, "the leader acknowledged no heartbeat: %w", err)
	case len(res.GetKnown()) != len(batch):
		return nil, ci.Errorf(ci.Internal, "leader %s answered %d of %d heartbeats", leader, len(res.GetKnown()), len(batch))
	}
	return res.GetKnown(), nil
}

// Tail implements PeerDispatchService.
func (p peerService) Tail(ctx context.Context, req *pb.PeerTailRequest) (*pb.PeerTailResponse, error) {
	st := p.s.hub.streamForAttempt(ci.AttemptID(req.GetAttempt()))
	if st == nil {
		return &pb.PeerTailResponse{}, nil
	}
	m, err := p.s.tailLocal(ctx, st, &pb.TailOrder{
		Attempt: req.GetAttempt(), From: req.GetFrom(), Limit: req.GetLimit(), WaitSeconds: req.GetWaitSeconds(),
	})
	return &pb.PeerTailResponse{Here: true, Answer: m}, err
}

// routeTail sends a tail request through the member that holds the agent's stream.
func (s *Service) routeTail(ctx context.Context, o *pb.TailOrder) (*pb.TailRequest, error) {
	if st := s.hub.streamForAttempt(ci.AttemptID(o.GetAttempt())); st != nil {
		return s.tailLocal(ctx, st, o)
	}
	ctx, cancel := context.WithTimeout(ctx, seconds(o.GetWaitSeconds())+tailGrace+relayGrace)
	defer cancel()
	req := &pb.PeerTailRequest{Attempt: o.GetAttempt(), From: o.GetFrom(), Limit: o.GetLimit(), WaitSeconds: o.GetWaitSeconds()}
	m, err := relay(ctx, s.cfg.Members, func(ctx context.Context, c slipwayv1connect.PeerDispatchServiceClient) (*pb.TailRequest, bool, error) {
		res, err := c.Tail(ctx, req)
		return res.GetAnswer(), res.GetHere(), err
	})
	if m == nil && err == nil {
		err = ci.Errorf(ci.Unavailable, "no connected agent is running attempt %s", o.GetAttempt())
	}
	return m, err
}

// Order implements PeerDispatchService.
func (p peerService) Order(ctx context.Context, req *pb.PeerOrderRequest) (*pb.PeerOrderResponse, error) {
	st := p.s.hub.stream(ci.AgentID(req.GetAgent()))
	if st == nil {
		return &pb.PeerOrderResponse{}, nil
	}
	m, err := p.s.orderLocal(ctx, st, req.GetOrder(), seconds(req.GetWaitSeconds()))
	return &pb.PeerOrderResponse{Here: true, Answer: m}, err
}

// routeOrder sends an order through the member that holds the agent's stream.
func (s *Service) routeOrder(ctx context.Context, agent ci.AgentID, o *pb.AgentOrder, wait time.Duration) (*pb.AnswerRequest, error) {
	if st := s.hub.stream(agent); st != nil {
		return s.orderLocal(ctx, st, o, wait)
	}
	ctx, cancel := context.WithTimeout(ctx, wait+relayGrace)
	defer cancel()
	req := &pb.PeerOrderRequest{Agent: string(agent), Order: o, WaitSeconds: wait.Seconds()}
	m, err := relay(ctx, s.cfg.Members, func(ctx context.Context, c slipwayv1connect.PeerDispatchServiceClient) (*pb.AnswerRequest, bool, error) {
		res, err := c.Order(ctx, req)
		return res.GetAnswer(), res.GetHere(), err
	})
	if m == nil && err == nil {
		err = ci.Errorf(ci.Unavailable, "agent %s is not connected to any coordinator: it is down, or reconnecting", agent)
	}
	return m, err
}

// relayGrace is the time added to an agent's timeout when another member relays the request.
const relayGrace = 2 * time.Second

// relay calls all other members concurrently and returns the response of the one that holds the stream. If
// none does, it returns the zero value, and an error if any call failed.
func relay[T any](ctx context.Context, m Members, call func(context.Context, slipwayv1connect.PeerDispatchServiceClient) (T, bool, error)) (none T, err error) {
	type reply struct {
		answer T
		here   bool
		err    error
	}
	others := m.Others()
	got := make(chan reply, len(others))
	tasks := lifecycle.NewTasks(ctx)
	defer func() { _ = tasks.Stop() }()
	for _, node := range others {
		tasks.Go("ask a member", func(ctx context.Context) {
			answer, here, err := call(ctx, m.client(node))
			got <- reply{answer, here, err}
		})
	}
	for range others {
		select {
		case r := <-got:
			if r.here {
				return r.answer, nil
			}
			if r.err != nil {
				err = r.err
			}
		case <-ctx.Done():
			return none, ci.Errorf(ci.Unavailable, "stopped waiting for the other coordinators: %w", context.Cause(ctx))
		}
	}
	return none, err
}
