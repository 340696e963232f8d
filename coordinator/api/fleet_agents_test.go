package api

import (
	"context"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// fakeOrders answers orders with a preset response.
type fakeOrders struct {
	got    []*pb.AgentOrder
	answer *pb.AnswerRequest
	err    error
}

func (o *fakeOrders) Order(_ context.Context, _ ci.AgentID, order *pb.AgentOrder, _ time.Duration) (*pb.AnswerRequest, error) {
	o.got = append(o.got, order)
	return o.answer, o.err
}

func TestDrainResumeStop(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	orders := &fakeOrders{answer: &pb.AnswerRequest{}}
	b.api.cfg.Orders = orders
	b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "a1", Name: "builder", BootID: "b", Slots: 9}})
	res, err := b.admin.DrainAgent(t.Context(), &pb.DrainAgentRequest{Agent: "builder", Reason: "new kernel", DeadlineSeconds: 60})
	if err != nil {
		t.Fatal(err)
	}
	if a := res.GetAgent(); a.GetState() != "draining" || a.GetDrain().GetBy() != "token:ada" || a.GetDrain().GetReason() != "new kernel" || a.GetDrain().GetDeadline() == nil {
		t.Errorf("drained: %v", a)
	}
	back, err := b.admin.ResumeAgent(t.Context(), &pb.ResumeAgentRequest{Agent: "a1"})
	if err != nil || back.GetAgent().GetState() != "ready" || back.GetAgent().GetDrain() != nil {
		t.Errorf("resumed: %v, %v", back, err)
	}
	_, err = b.admin.DrainAgent(t.Context(), &pb.DrainAgentRequest{Agent: "a1", DeadlineSeconds: -1})
	wantErr(t, "negative deadline", err, ci.Invalid, "0 (none)")
	_, err = b.admin.DrainAgent(t.Context(), &pb.DrainAgentRequest{Agent: "nobody"})
	wantErr(t, "unknown agent", err, ci.NotFound, `no agent "nobody"`)

	orders.err = ci.Errorf(ci.Conflict, "stop it with Ctrl-C")
	_, err = b.admin.StopAgent(t.Context(), &pb.StopAgentRequest{Agent: "a1"})
	wantErr(t, "refused stop", err, ci.Conflict, "cannot query agent builder: stop it with Ctrl-C")
	if b.store.View().Agent("a1").Drain != nil {
		t.Error("an agent that refused to stop is drained")
	}
	orders.err = nil
	stop, err := b.admin.StopAgent(t.Context(), &pb.StopAgentRequest{Agent: "a1", Force: true, Reason: "old"})
	if err != nil || !stop.GetAgent().GetDrain().GetStop() {
		t.Errorf("stopped: %v, %v", stop, err)
	}
	if last := orders.got[len(orders.got)-1]; last.GetKind() != "stop" || !last.GetForce() {
		t.Errorf("ordered %v", last)
	}
	_, err = b.admin.ResumeAgent(t.Context(), &pb.ResumeAgentRequest{Agent: "a1"})
	wantErr(t, "resume of a stopping agent", err, ci.Conflict, "start it again")
}

func TestAgentDisk(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	orders := &fakeOrders{answer: &pb.AnswerRequest{
		Disk:    &pb.DiskReport{Kinds: []*pb.DiskKind{{Kind: "cache", Items: 2}}},
		Evicted: []*pb.DiskEviction{{Kind: "cache", Name: "x"}},
	}}
	b.api.cfg.Orders = orders
	b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "a1", Name: "builder", BootID: "b", Slots: 9}})
	df, err := b.admin.GetAgentDisk(t.Context(), &pb.GetAgentDiskRequest{Agent: "builder"})
	if err != nil || df.GetAgent() != "builder" || df.GetDisk().GetKinds()[0].GetItems() != 2 {
		t.Errorf("df: %v, %v", df, err)
	}
	gc, err := b.admin.CollectAgent(t.Context(), &pb.CollectAgentRequest{Agent: "builder", DryRun: true, Kinds: []string{"cache"}})
	if err != nil || gc.GetEvicted()[0].GetName() != "x" {
		t.Errorf("gc: %v, %v", gc, err)
	}
	if o := orders.got[1]; !o.GetDryRun() || o.GetAll() || len(o.GetKinds()) != 1 {
		t.Errorf("ordered %v", o)
	}
}

// Only admins manage agents, and a tenant's admin cannot change shared ones.
func TestManageNeedsAdmin(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.api.cfg.Orders = &fakeOrders{answer: &pb.AnswerRequest{}}
	b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "a1", Name: "builder", BootID: "b", Slots: 9}})
	_, member := b.as("mike", ci.RoleMember, "")
	_, err := member.DrainAgent(t.Context(), &pb.DrainAgentRequest{Agent: "a1"})
	wantErr(t, "member", err, ci.Forbidden, "needs the role admin")
	_, tenant := b.as("tess", ci.RoleAdmin, "shop")
	_, err = tenant.DrainAgent(t.Context(), &pb.DrainAgentRequest{Agent: "a1"})
	wantErr(t, "tenant's admin", err, ci.Forbidden, "serves every tenant")
}
