package api

import (
	"context"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

var errStopping = ci.Errorf(ci.Unavailable, "this coordinator is stopping")

// relay sends a request about a session to an agent, through whichever coordinator holds its stream. read is set if
// the request waits for output, which ends when this coordinator stops.
func relay[Request, Answer any](
	ctx context.Context, a *API, agent ci.AgentID, kind orders.Kind[Request, Answer], read *service.ConsoleRead, req Request,
) (*Answer, error) {
	call, wait := ctx, consoleGrace
	if read != nil {
		open, done := a.changes.whileOpen(ctx)
		defer done()
		call = open
		wait += read.Wait
	}
	answer, err := kind.Send(call, a.cfg.Orders, agent, req, wait)
	if err != nil && call.Err() != nil && ctx.Err() == nil {
		return nil, errStopping
	}
	if err != nil {
		return nil, err
	}
	return &answer, nil
}

func execOutput(got *service.ConsoleResponse) *pb.ReadExecResponse {
	res := &pb.ReadExecResponse{Cursor: got.Cursor}
	for _, o := range got.Output {
		res.Output = append(res.Output, &pb.ExecOutput{Data: o.Data, Stderr: o.Stderr})
	}
	if got.ExitCode != nil {
		res.ExitCode = new(int32(*got.ExitCode))
	}
	return res
}

type inputRequest interface {
	GetOffset() uint64
	GetData() []byte
	GetClose() bool
	GetTerminal() *pb.TerminalSize
}

func execInput(req inputRequest) (*service.ExecInput, error) {
	if len(req.GetData()) > maxExecInput {
		return nil, ci.FieldErrorf(ci.Invalid, "data", "the input has %d bytes; the limit per call is %d", len(req.GetData()), maxExecInput)
	}
	return &service.ExecInput{Offset: req.GetOffset(), Data: req.GetData(), Close: req.GetClose(), Terminal: terminalSize(req.GetTerminal())}, nil
}
