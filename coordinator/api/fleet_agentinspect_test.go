package api

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// fleet returns a client with the token that b.as has created for a user.
func (b *fixture) fleet(user string) slipwayv1connect.FleetServiceClient {
	sign := connect.UnaryInterceptorFunc(func(next connect.UnaryFunc) connect.UnaryFunc {
		return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
			req.Header().Set("Authorization", "Bearer secret-"+user)
			return next(ctx, req)
		}
	})
	return slipwayv1connect.NewFleetServiceClient(b.client, b.url, connect.WithInterceptors(wire.ClientErrors(), sign))
}

// buildOn submits a run whose first step ends on an agent with an exit code.
func (b *fixture) buildOn(agent ci.AgentID, exit int) {
	b.t.Helper()
	run := ci.RunID(b.submit().GetId())
	attempt := ci.AttemptID(id.New())
	b.do(&state.QueueAttempt{Run: run, Step: "build", Attempt: attempt})
	b.do(&state.AssignAttempt{Run: run, Step: "build", Attempt: attempt, Agent: agent})
	fence := b.store.View().Fence()
	b.do(&state.AcceptAttempt{Run: run, Step: "build", Attempt: attempt, Fence: fence, Agent: agent})
	report := &state.ReportAttempt{
		Run: run, Step: "build", Attempt: attempt, Fence: fence, Agent: agent, Phase: state.PhaseFinal, Outcome: ci.AttemptSucceeded, Exited: true, ExitCode: exit,
	}
	if exit != 0 {
		report.Outcome = ci.AttemptFailed
		report.Reason = ci.ReasonExitCode
	}
	b.do(report)
}

func TestInspectAgentOnlyCountsTheWorkOfOtherTenants(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.as("sue", ci.RoleViewer, "shop")
	own := b.submit(func(r *pb.SubmitRunRequest) { r.Tenant = "shop" }).GetId()
	b.finish(own, "build", b.attempt(own, "build"), 0)
	b.attempt(own, "test")
	other := b.submit().GetId()
	b.finish(other, "build", b.attempt(other, "build"), 1)
	b.attempt(other, "test")

	res, err := b.fleet("sue").InspectAgent(t.Context(), &pb.InspectAgentRequest{Agent: "builder"})
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(res.String(), other) || !strings.Contains(res.String(), own) {
		t.Errorf("the tenant sees %v", res)
	}
	got := fmt.Sprint(len(res.GetSteps()), res.GetOtherSteps(), len(res.GetRecent()), res.GetCounts().GetFinished(), res.GetCounts().GetFailed())
	if got != "1 1 1 2 1" {
		t.Errorf("own steps, other steps, recent, finished and failed attempts are %s", got)
	}
	if got, want := describePlan(res.GetDrain()), []string{"1 step  finishes", "1 step main#1/test finishes"}; !slices.Equal(got, want) {
		t.Errorf("a drain does %q, want %q", got, want)
	}
}

func describePlan(plan *pb.DrainPlan) []string {
	var lines []string
	for _, e := range plan.GetEffects() {
		lines = append(lines, fmt.Sprintf("%d %s %s %s", e.GetCount(), e.GetKind(), e.GetName(), e.GetOutcome()))
	}
	slices.Sort(lines)
	return lines
}

func TestAgentUsageExplainsAMissingAnswer(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		orders  *fakeOrders
		problem string
	}{
		"an answer":    {&fakeOrders{answer: &pb.AnswerRequest{Console: []byte(`{"Memory":8}`)}}, ""},
		"a hung agent": {&fakeOrders{err: ci.Errorf(ci.Unavailable, "late")}, "does not answer"},
	} {
		b := newFixture(t)
		b.api.cfg.Orders = c.orders
		b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "a1", Name: "builder", BootID: "b"}})
		res, err := b.fleet("ada").GetAgentUsage(t.Context(), &pb.GetAgentUsageRequest{Agent: "builder"})
		measured := res.GetUsage().GetMemory() == 8
		if err != nil || !strings.Contains(res.GetProblem(), c.problem) || measured != (c.problem == "") {
			t.Errorf("%s: %v, %v", name, res, err)
		}
	}
}

func TestHostOnWhichCommandsFailIsPointedOutButNotWithdrawn(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "a1", Name: "good", BootID: "b", Slots: 9}})
	b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "a2", Name: "bad", BootID: "b", Slots: 9}})
	for range 8 {
		b.buildOn("a1", 0)
		b.buildOn("a2", 1)
	}
	res, err := b.admin.ListAgents(t.Context(), &pb.ListAgentsRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range res.GetAgents() {
		warned := strings.Contains(fmt.Sprint(a.GetWarnings()), "fail unusually often")
		if warned != (a.GetName() == "bad") || a.GetState() != "ready" {
			t.Errorf("agent %s is %s, with the warnings %q", a.GetName(), a.GetState(), a.GetWarnings())
		}
	}
	if got := b.api.outlierWarnings(Caller{}); len(got) != 1 || !strings.HasPrefix(got[0], "agent bad: ") {
		t.Errorf("the cluster's warnings are %q", got)
	}
}

func TestRunsOfAnAgentThatHasLeft(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "a2", Name: "other", BootID: "b", Slots: 9}})
	b.buildOn("a2", 0)
	b.do(&state.CreateJoinToken{Token: ci.JoinToken{ID: "j", Hash: "jh", Role: ci.NodeAgent, Uses: 1, Tags: map[string]string{"zone": "west"}}, TTL: patience})
	b.do(&state.AdmitNode{Node: ci.Node{ID: "a1", Name: "builder", Role: ci.NodeAgent, Key: "k"}, Hash: "jh"})
	archived := b.failedRun()
	b.archive(0)
	recent := b.failedRun()
	b.do(&state.LeaveAgent{ID: "a1", Incarnation: b.store.View().Agent("a1").Incarnation})
	if b.store.View().Agent("a1") != nil {
		t.Fatal("the agent is still listed")
	}
	res, err := b.runs.ListRuns(t.Context(), &pb.ListRunsRequest{Agent: "builder"})
	var got []string
	for _, r := range res.GetRuns() {
		got = append(got, r.GetId())
	}
	if want := []string{recent, archived}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
	if at := b.get(recent).GetSteps()[0].GetAttempts()[0]; at.GetAgent() != "builder" || at.GetZone() != "west" {
		t.Errorf("the attempt ran on %q in %q", at.GetAgent(), at.GetZone())
	}
}
