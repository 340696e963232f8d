package session

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/batch"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	maxBatchBytes = 256 << 10
	maxBatchCalls = 64 // the coordinator's limit
)

// batcher combines the concurrent acceptances and reports on one connection. Both are
// idempotent, so a call that its batch has not answered is repeated alone.
type batcher struct {
	single   slipwayv1connect.AgentServiceClient
	combined slipwayv1connect.AgentBatchServiceClient
	sender   batch.Sender[*pb.AgentCall, callResult]
}

// callResult has neither a response nor an error if the call must be repeated alone.
type callResult struct {
	res *pb.AgentCallResult
	err error
}

// start lets the batcher send until tasks stops.
func (b *batcher) start(tasks *lifecycle.Tasks) {
	b.sender.Tasks, b.sender.MaxBytes, b.sender.Send = tasks, maxBatchBytes, b.send
}

func (b *batcher) do(ctx context.Context, call *pb.AgentCall) (*pb.AgentCallResult, error) {
	got, err := b.sender.Do(ctx, call, max(proto.Size(call), maxBatchBytes/maxBatchCalls))
	if err == nil && (got.err != nil || got.res.GetResponse() != nil) {
		return got.res, got.err
	}
	return b.sendAlone(ctx, call)
}

func (b *batcher) send(connected context.Context, calls []*pb.AgentCall) []callResult {
	ctx, cancel := context.WithTimeout(connected, callTimeout)
	defer cancel()
	results := make([]callResult, len(calls))
	if len(calls) == 1 {
		res, err := b.sendAlone(ctx, calls[0])
		if err != nil && connected.Err() != nil { // the caller has not canceled, and must try again
			err = ci.Errorf(ci.Unavailable, "the connection to the coordinator ended during the call")
		}
		results[0] = callResult{res, err}
		return results
	}
	res, _ := b.combined.CallBatch(ctx, &pb.CallBatchRequest{Calls: calls}) // after an error, each call is repeated alone
	if len(res.GetResults()) == len(calls) {
		for i, r := range res.GetResults() {
			results[i].res = r
		}
	}
	return results
}

func (b *batcher) sendAlone(ctx context.Context, call *pb.AgentCall) (*pb.AgentCallResult, error) {
	if req := call.GetAccept(); req != nil {
		res, err := b.single.Accept(ctx, req)
		return &pb.AgentCallResult{Response: &pb.AgentCallResult_Accept{Accept: res}}, err
	}
	res, err := b.single.Report(ctx, call.GetReport())
	return &pb.AgentCallResult{Response: &pb.AgentCallResult_Report{Report: res}}, err
}
