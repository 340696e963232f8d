package api

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

type healthyCoordinators struct{ Coordinators }

func (healthyCoordinators) Status(context.Context) *pb.GetClusterResponse {
	return &pb.GetClusterResponse{}
}

func TestBucketOutageIsReported(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run, err := b.runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{Tenant: "shop", WorkflowYaml: "name: w\nsteps:\n  - id: build\n    image: alpine\n    run: 'true'\n"})
	if err != nil {
		t.Fatal(err)
	}
	for tenant, want := range map[ci.TenantID]string{"": "connection refused", "shop": "the S3 bucket is unavailable"} {
		a := New(b.api.cfg)
		a.cfg.Coordinators = healthyCoordinators{}
		a.cfg.BucketProblem = func() error { return errors.New("connection refused") }
		a.cfg.Caller = func(context.Context) Caller { return Caller{Role: ci.RoleAdmin, Tenant: tenant} }
		status, err := clusterService{a}.GetCluster(t.Context(), &pb.GetClusterRequest{})
		if err != nil || !strings.Contains(strings.Join(status.GetWarnings(), "\n"), want) {
			t.Errorf("cluster status for tenant %q: %q, %v", tenant, status.GetWarnings(), err)
		}
		why, err := a.ExplainStep(t.Context(), &pb.ExplainStepRequest{Run: run.GetRun().GetId(), Step: "build"})
		if err != nil || !strings.Contains(strings.Join(why.GetExplanation(), "\n"), want) {
			t.Errorf("step why for tenant %q: %q, %v", tenant, why.GetExplanation(), err)
		}
	}
}

func TestWhyNamesWhatAnAgentWaitsFor(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.submit(func(req *pb.SubmitRunRequest) {
		req.WorkflowYaml = "defaults: {executor: process, timeout: 1m, cache: {key: deps, path: deps}}\n" +
			"steps: [{id: build, run: make}, {id: test, needs: [build], run: make test}]\n"
	}).GetId()
	report := func(step string, at *ci.Attempt, agent ci.AgentID, now ci.AttemptState, note string) {
		b.do(&state.Progress{Items: []state.ProgressItem{{
			Run: ci.RunID(run), Step: step, Attempt: at.ID, Fence: at.Fence, Agent: agent, State: now, Note: note,
		}}})
	}
	says := func(step, text string) bool {
		why, err := b.runs.ExplainStep(t.Context(), &pb.ExplainStepRequest{Run: run, Step: step})
		if err != nil {
			t.Fatal(err)
		}
		return strings.Contains(strings.Join(why.GetExplanation(), "\n"), text)
	}

	build := b.attempt(run, "build")
	report("build", build, "a1", ci.AttemptReporting, "the bucket refuses writes")
	if !says("build", "reporting, the bucket refuses writes") {
		t.Error("it does not say why the upload waits")
	}

	b.do(&state.ReportAttempt{
		Run: ci.RunID(run), Step: "build", Attempt: build.ID, Fence: build.Fence, Agent: "a1", Phase: state.PhaseFinal,
		Outcome: ci.AttemptSucceeded, Exited: true, Caches: []ci.CacheResult{{Key: "deps", Path: "deps", Name: "name", Version: "version"}},
	})
	b.do(&state.EndStep{Run: ci.RunID(run), Step: "build", Generation: 1, State: ci.StepPassed, Result: build.ID})
	report("test", b.attempt(run, "test"), "a1", ci.AttemptPreparing, "")
	const absent = "it starts with what step build left on"
	if says("test", absent) {
		t.Error("it blames a host that is connected")
	}
	b.do(&state.AgentSilent{ID: "a1"})
	if !says("test", absent) {
		t.Error("it does not name the host that has the files")
	}
}
