package dispatch

import (
	"context"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// orderTable holds the orders that await an agent's response.
type orderTable struct {
	mu      sync.Mutex
	pending map[string]*pendingOrder
}

type pendingOrder struct {
	agent    ci.AgentID
	response chan *pb.AnswerRequest // buffered
}

// Order implements orders.Sender. It sends an order, which is a coordinator's request to an agent, and returns the response. The error is
// ci.Unavailable if the agent is not connected to any member, disconnects or does not respond within wait. An
// error that the agent reports keeps its kind.
func (s *Service) Order(ctx context.Context, agent ci.AgentID, o *pb.AgentOrder, wait time.Duration) (*pb.AnswerRequest, error) {
	return checkAnswer(s.routeOrder(ctx, agent, o, wait))
}

// checkAnswer turns the problem that an agent has answered with into an error.
func checkAnswer(m *pb.AnswerRequest, err error) (*pb.AnswerRequest, error) {
	if err != nil || m.GetProblem() == "" {
		return m, err
	}
	kind, known := ci.ParseKind(m.GetProblemKind())
	if !known {
		kind = ci.Internal
	}
	return nil, ci.Errorf(kind, "%s", m.GetProblem())
}

// orderLocal sends an order on a local stream and waits for the response, which may have a problem; see checkAnswer.
func (s *Service) orderLocal(ctx context.Context, st *stream, o *pb.AgentOrder, wait time.Duration) (*pb.AnswerRequest, error) {
	p := &pendingOrder{agent: st.agent, response: make(chan *pb.AnswerRequest, 1)}
	o.Id = id.New()
	s.orders.put(o.GetId(), p)
	defer s.orders.remove(o.GetId())
	st.queueOrder(o)
	timeout := time.NewTimer(wait)
	defer timeout.Stop()
	select {
	case <-ctx.Done():
		return nil, ci.Errorf(ci.Canceled, "stopped waiting for agent %s: %w", st.agent, context.Cause(ctx))
	case <-st.done:
		return nil, ci.Errorf(ci.Unavailable, "agent %s disconnected before it answered", st.agent)
	case <-timeout.C:
		return nil, ci.Errorf(ci.Unavailable, "agent %s does not answer within %s", st.agent, wait)
	case m := <-p.response:
		return m, nil
	}
}

// Answer receives an agent's response to an order. It drops the response if the order is no longer pending.
func (s *Service) Answer(ctx context.Context, req *pb.AnswerRequest) (*pb.AnswerResponse, error) {
	identity, err := s.caller(ctx)
	if err != nil {
		return nil, err
	}
	if p := s.orders.find(req.GetId()); p != nil && p.agent == identity {
		select {
		case p.response <- req:
		default: // answered already
		}
	}
	return &pb.AnswerResponse{}, nil
}

func (t *orderTable) put(name string, p *pendingOrder) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pending[name] = p
}

func (t *orderTable) find(name string) *pendingOrder {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pending[name]
}

func (t *orderTable) remove(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.pending, name)
}

// upgradeOrderTimeout is how long an agent may take to report which binary it runs.
const upgradeOrderTimeout = 5 * time.Second

// AskProgram orders an agent to upgrade to the binary whose SHA-256 is program. It returns the SHA-256 of the
// binary that the agent currently runs.
func (s *Service) AskProgram(ctx context.Context, agent ci.AgentID, upgrade, program string) (runs string, err error) {
	return orders.Upgrade.Send(ctx, s, agent, orders.UpgradeRequest{ID: upgrade, Binary: program}, upgradeOrderTimeout)
}
