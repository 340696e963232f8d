package dispatch

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestBatchAnswersEachCallSeparately(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	a := b.registered("n1")
	b.registered("n2")
	run, own := b.run()
	b.assign(run, own, "n1")
	otherRun, other := b.run()
	b.assign(otherRun, other, "n2")
	accept := func(incarnation uint64, attempt ci.AttemptID, fence uint64) *pb.AgentCall {
		return &pb.AgentCall{Request: &pb.AgentCall_Accept{Accept: &pb.AcceptRequest{Incarnation: incarnation, Attempt: string(attempt), Fence: fence}}}
	}
	ctx := withPeer(t.Context(), pki.Identity{Cluster: "c1", Role: pki.RoleAgent, NodeID: "n1"}, nil)
	service, fence := batchService{b.service}, b.attempt(run, own).Fence
	req := &pb.CallBatchRequest{Calls: []*pb.AgentCall{
		{},
		accept(a.incarnation+1, own, fence),
		accept(a.incarnation, other, b.attempt(otherRun, other).Fence),
		accept(a.incarnation, own, fence),
	}}
	res, err := service.CallBatch(ctx, req)
	if err != nil {
		t.Fatal(err)
	}
	r := res.GetResults()
	if r[0].GetResponse() != nil || r[1].GetResponse() != nil {
		t.Errorf("an empty call or one of an unknown session was answered: %v", r)
	}
	if r[2].GetAccept() == nil || r[2].GetAccept().GetRun() {
		t.Errorf("another agent's attempt: %v", r[2])
	}
	if !r[3].GetAccept().GetRun() || b.attempt(run, own).State != ci.AttemptAccepted {
		t.Errorf("the valid call: %v", r[3])
	}
	if _, err := service.CallBatch(t.Context(), req); ci.KindOf(err) != ci.Unauthenticated {
		t.Errorf("without a certificate: %v", err)
	}
	if _, err := service.CallBatch(ctx, &pb.CallBatchRequest{Calls: make([]*pb.AgentCall, maxBatchCalls+1)}); ci.KindOf(err) != ci.Invalid {
		t.Errorf("too many calls: %v", err)
	}
}

func TestASlowCallDoesNotHoldItsBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow, began := &pb.AgentCall{}, time.Now()
		res, err := runBatch(t.Context(), []*pb.AgentCall{slow, {}}, func(ctx context.Context, call *pb.AgentCall, result *pb.AgentCallResult) {
			if call == slow {
				<-ctx.Done()
				return
			}
			time.Sleep(3 * time.Second) // a slow log alone cancels nothing
			result.Response = &pb.AgentCallResult_Accept{Accept: &pb.AcceptResponse{Run: ctx.Err() == nil}}
		})
		r, took := res.GetResults(), time.Since(began)
		if err != nil || r[0].GetResponse() != nil || !r[1].GetAccept().GetRun() || took != 3*time.Second+maxBatchLag {
			t.Errorf("after %s: %v, %v", took, r, err)
		}
	})
}
