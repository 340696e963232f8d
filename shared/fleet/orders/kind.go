// Package orders defines the requests between coordinators and agents that have no RPC of their own.
//
// A Kind is an order: a coordinator's request to an agent, which travels on the assignment stream. A Call is an agent's
// request to a coordinator, in JSON on the node port. Each has the types of its request and its answer, and encodes both.
//
// The names, the paths and the JSON field names are the protocol, which must stay compatible with the previous release.
package orders

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// None is the request or the answer that has no content.
type None struct{}

// Kind is one kind of order.
type Kind[Request, Answer any] struct {
	name    string
	request codec[Request, pb.AgentOrder]
	answer  codec[Answer, Reply]
}

// Sender delivers orders to agents.
type Sender interface {
	// Order returns the agent's answer, or its refusal as an error. The error is ci.Unavailable if the agent is not
	// connected, or does not answer within wait.
	Order(ctx context.Context, agent ci.AgentID, o *pb.AgentOrder, wait time.Duration) (*pb.AnswerRequest, error)
}

// SenderFunc is a function that implements Sender.
type SenderFunc func(ctx context.Context, agent ci.AgentID, o *pb.AgentOrder, wait time.Duration) (*pb.AnswerRequest, error)

// Order calls f.
func (f SenderFunc) Order(ctx context.Context, agent ci.AgentID, o *pb.AgentOrder, wait time.Duration) (*pb.AnswerRequest, error) {
	return f(ctx, agent, o, wait)
}

// Name returns the kind as pb.AgentOrder has it.
func (k Kind[Request, Answer]) Name() string { return k.name }

// Message encodes an order.
func (k Kind[Request, Answer]) Message(request Request) (*pb.AgentOrder, error) {
	m := &pb.AgentOrder{Kind: k.name}
	err := k.request.encode(request, m)
	if err != nil {
		return nil, ci.Errorf(ci.Internal, "cannot encode the order %q: %w", k.name, err)
	}
	return m, nil
}

// Send sends an order to an agent, and returns its answer.
func (k Kind[Request, Answer]) Send(ctx context.Context, via Sender, agent ci.AgentID, request Request, wait time.Duration) (Answer, error) {
	var none Answer
	order, err := k.Message(request)
	if err != nil {
		return none, err
	}
	got, err := via.Order(ctx, agent, order, wait)
	if err != nil {
		return none, err
	}
	answer, err := k.answer.decode(&Reply{AnswerRequest: got})
	if err != nil {
		return none, ci.Errorf(ci.Internal, "cannot decode the answer of agent %s: %w", agent, err)
	}
	return answer, nil
}

// Handle returns the handler with which an agent executes this kind of order.
func (k Kind[Request, Answer]) Handle(execute func(context.Context, Request) (Answer, error)) Handler {
	return Handler{kind: k.name, execute: func(ctx context.Context, order *pb.AgentOrder, reply *Reply) error {
		request, err := k.request.decode(order)
		if err != nil {
			return ci.Errorf(ci.Invalid, "cannot decode the order %q: %w", k.name, err)
		}
		answer, err := execute(ctx, request)
		if err != nil {
			return err
		}
		return k.answer.encode(answer, reply)
	}}
}

// Handler executes one kind of order.
type Handler struct {
	kind    string
	execute func(context.Context, *pb.AgentOrder, *Reply) error
}

// Handlers are all the orders that an agent executes.
type Handlers []Handler

// Reply is an agent's encoded answer.
type Reply struct {
	*pb.AnswerRequest
	// Then, if set, must be called after the answer is sent, even if sending fails.
	Then func()
}

// Execute executes an order. The reply has any error as its problem, which is ci.Unsupported for an unknown kind.
func (hs Handlers) Execute(ctx context.Context, order *pb.AgentOrder) Reply {
	reply := Reply{AnswerRequest: &pb.AnswerRequest{Id: order.GetId()}}
	err := hs.execute(ctx, order, &reply)
	if err != nil {
		reply.Problem = err.Error()
		reply.ProblemKind = ci.KindOf(err).String()
	}
	return reply
}

func (hs Handlers) execute(ctx context.Context, order *pb.AgentOrder, reply *Reply) error {
	for _, h := range hs {
		if h.kind == order.GetKind() {
			return h.execute(ctx, order, reply)
		}
	}
	return ci.Errorf(ci.Unsupported, "this agent does not support the request %q: it is older than the coordinator", order.GetKind())
}
