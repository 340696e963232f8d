package session

import (
	"context"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/shellorder"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// handleOrder executes an order and sends the answer.
func (s *Session) handleOrder(ctx context.Context, conn *connection, o *pb.AgentOrder) {
	answer := &pb.AnswerRequest{Id: o.GetId()}
	got, err := s.executeOrder(ctx, o)
	if got.Then != nil {
		defer got.Then()
	}
	if err != nil {
		answer.Problem, answer.ProblemKind = err.Error(), ci.KindOf(err).String()
	} else {
		answer.Disk, answer.Evicted, answer.Program = wire.DiskReport(got.Disk), wire.DiskEvictions(got.Evicted), got.Program
		answer.Console = got.Console
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	longPoll := o.GetKind() == "console" || o.GetKind() == shellorder.Kind // these are retried
	if _, err := conn.client.Answer(ctx, answer); err != nil && !longPoll {
		s.cfg.Log.Warn("cannot respond to a coordinator's request", "order", o.GetKind(), "error", err)
	}
}

func (s *Session) executeOrder(ctx context.Context, o *pb.AgentOrder) (Answer, error) {
	if o.GetKind() == "probe" {
		return Answer{}, nil // a probe only needs a response
	}
	if s.cfg.Orders == nil {
		return Answer{}, ci.Errorf(ci.Unsupported, "this agent does not accept requests from coordinators")
	}
	var assignment *wire.Assignment
	if o.GetAssignment() != nil {
		var err error
		assignment, err = wire.AssignmentFrom(o.GetAssignment())
		if err != nil {
			return Answer{}, ci.Errorf(ci.Unsupported, "cannot read the order's assignment: %w", err)
		}
	}
	return s.cfg.Orders.Do(ctx, Order{
		Kind: o.GetKind(), DryRun: o.GetDryRun(), All: o.GetAll(), Kinds: o.GetKinds(), Force: o.GetForce(), Reason: o.GetReason(),
		Upgrade: o.GetUpgrade(), Program: o.GetProgram(), Console: o.GetConsole(), Assignment: assignment,
	})
}
