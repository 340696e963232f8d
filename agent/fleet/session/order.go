package session

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/shared/fleet/orders"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// askTimeout includes the time in which a coordinator waits for other agents.
const askTimeout = time.Minute

// answerProbe needs nothing but the session, so every agent has it.
var answerProbe = orders.Probe.Handle(func(context.Context, orders.None) (orders.None, error) { return orders.None{}, nil })

// handleOrder executes an order and sends the answer.
func (s *Session) handleOrder(ctx context.Context, conn *connection, o *pb.AgentOrder) {
	handlers := append(orders.Handlers{answerProbe}, s.cfg.Orders...)
	reply := handlers.Execute(ctx, o)
	if reply.Then != nil {
		defer reply.Then()
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, err := conn.client.Answer(ctx, reply.AnswerRequest)
	longPoll := o.GetKind() == orders.Console.Name() || o.GetKind() == orders.Shell.Name() // these are retried
	if err != nil && !longPoll {
		s.cfg.Log.Warn("cannot respond to a coordinator's request", "order", o.GetKind(), "error", err)
	}
}

// Ask implements orders.Ask. It waits for a coordinator.
func (s *Session) Ask(ctx context.Context, path string, request, response any) error {
	conn, err := s.awaitConnection(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	return orders.Post(ctx, conn.http, "https://"+conn.addr+path, request, response)
}
