package session

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// batchPeer accepts every attempt but "bad", and answers with the attempt's id.
type batchPeer struct {
	slipwayv1connect.AgentServiceClient
	batchErr         error
	answer           chan struct{}
	singles, batches atomic.Int32
}

func (p *batchPeer) Accept(_ context.Context, req *pb.AcceptRequest) (*pb.AcceptResponse, error) {
	p.singles.Add(1)
	<-p.answer
	if req.GetAttempt() == "bad" {
		return nil, ci.Errorf(ci.Invalid, "bad attempt")
	}
	return &pb.AcceptResponse{Want: req.GetAttempt()}, nil
}

func (p *batchPeer) CallBatch(_ context.Context, req *pb.CallBatchRequest) (*pb.CallBatchResponse, error) {
	p.batches.Add(1)
	if p.batchErr != nil {
		return nil, p.batchErr
	}
	res := &pb.CallBatchResponse{}
	for _, c := range req.GetCalls() {
		r := &pb.AgentCallResult{}
		if id := c.GetAccept().GetAttempt(); id != "bad" {
			r.Response = &pb.AgentCallResult_Accept{Accept: &pb.AcceptResponse{Want: id}}
		}
		res.Results = append(res.Results, r)
	}
	return res, nil
}

func TestConcurrentCallsShareARequest(t *testing.T) {
	for batchErr, want := range map[error]string{
		nil: "4 alone, 2 batches",
		ci.Errorf(ci.Unavailable, "deadline exceeded"): "8 alone, 2 batches",
		ci.Errorf(ci.Canceled, "context canceled"):     "8 alone, 2 batches",
		ci.Errorf(ci.Internal, "stream error"):         "8 alone, 2 batches",
	} {
		synctest.Test(t, func(t *testing.T) {
			peer := &batchPeer{batchErr: batchErr}
			b := &batcher{single: peer, combined: peer}
			b.start(lifecycle.NewTasks(t.Context()))
			for range 2 {
				peer.answer = make(chan struct{})
				for _, id := range []string{"first", "second", "bad", "last"} {
					go func() {
						res, err := b.do(t.Context(), &pb.AgentCall{Request: &pb.AgentCall_Accept{Accept: &pb.AcceptRequest{Attempt: id}}})
						if (err != nil) != (id == "bad") || err == nil && res.GetAccept().GetWant() != id {
							t.Errorf("batch error %v: %s = %v, %v", batchErr, id, res, err)
						}
					}()
					synctest.Wait()
				}
				close(peer.answer)
				synctest.Wait()
			}
			if got := fmt.Sprintf("%d alone, %d batches", peer.singles.Load(), peer.batches.Load()); got != want {
				t.Errorf("batch error %v: %s, want %s", batchErr, got, want)
			}
		})
	}
}
