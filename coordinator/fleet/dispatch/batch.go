package dispatch

import (
	"context"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	// maxBatchCalls is the limit that agentbatch.proto states.
	maxBatchCalls = 64
	// maxBatchLag is how long a call that has succeeded waits for the others of its batch.
	maxBatchLag = time.Second
)

// BatchHandler serves AgentBatchService to agents.
func (s *Service) BatchHandler() (path string, handler http.Handler) {
	opts := append(wire.HandlerOptions(s.cfg.Log), connect.WithReadMaxBytes(maxMessage))
	path, inner := slipwayv1connect.NewAgentBatchServiceHandler(batchService{s}, opts...)
	return path, s.withIdentity(inner)
}

type batchService struct{ dispatch *Service }

// CallBatch runs the calls concurrently, so that they share entries of the log.
func (b batchService) CallBatch(ctx context.Context, req *pb.CallBatchRequest) (*pb.CallBatchResponse, error) {
	if _, err := b.dispatch.caller(ctx); err != nil {
		return nil, err
	}
	if n := len(req.GetCalls()); n > maxBatchCalls {
		return nil, ci.FieldErrorf(ci.Invalid, "calls", "the batch has %d calls, the limit is %d", n, maxBatchCalls)
	}
	return runBatch(ctx, req.GetCalls(), b.call)
}

// runBatch cancels the calls that still run maxBatchLag after the first result. Their results stay empty.
func runBatch(ctx context.Context, calls []*pb.AgentCall, run func(context.Context, *pb.AgentCall, *pb.AgentCallResult)) (*pb.CallBatchResponse, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var first sync.Once
	var lag *time.Timer
	res := &pb.CallBatchResponse{}
	tasks := lifecycle.NewTasks(ctx)
	for _, call := range calls {
		result := &pb.AgentCallResult{}
		res.Results = append(res.Results, result)
		tasks.Go("agent call", func(ctx context.Context) {
			run(ctx, call, result)
			if result.GetResponse() != nil {
				first.Do(func() { lag = time.AfterFunc(maxBatchLag, cancel) })
			}
		})
	}
	_ = tasks.Wait() // Stop returns the same panics
	if lag != nil {
		lag.Stop()
	}
	return res, tasks.Stop()
}

// call leaves the result empty after an error; the agent gets the error by repeating the call alone.
func (b batchService) call(ctx context.Context, call *pb.AgentCall, result *pb.AgentCallResult) {
	switch req := call.GetRequest().(type) {
	case *pb.AgentCall_Accept:
		if res, err := b.dispatch.Accept(ctx, req.Accept); err == nil {
			result.Response = &pb.AgentCallResult_Accept{Accept: res}
		}
	case *pb.AgentCall_Report:
		if res, err := b.dispatch.Report(ctx, req.Report); err == nil {
			result.Response = &pb.AgentCallResult_Report{Report: res}
		}
	}
}
