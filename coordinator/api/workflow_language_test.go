package api

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const grouped = `
params: { replicas: { type: integer, default: 1 } }
environments: { dev: , prod: { params: { replicas: 6 }, skip: [unit] } }
defaults: { executor: process, timeout: 10m }
steps:
  - { id: unit, matrix: { db: [pg, my], max_parallel: 1 }, run: make }
  - { id: docs, needs: [], if_changed: [docs, "!**/*.tmp"], run: make }
`

// skippedSteps lists the skipped steps of a run with their reasons.
func skippedSteps(r *pb.Run) string {
	var skipped []string
	for _, s := range r.GetSteps() {
		if s.GetState() == "skipped" {
			skipped = append(skipped, s.GetId()+":"+s.GetReason())
		}
	}
	return strings.Join(skipped, " ")
}

func TestSubmitSelectsSteps(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	changed := func(paths ...string) *pb.ChangedFiles { return &pb.ChangedFiles{Paths: paths} }
	for _, c := range []struct {
		req  *pb.SubmitRunRequest
		want string
	}{
		{&pb.SubmitRunRequest{}, ""},
		{&pb.SubmitRunRequest{Skip: []string{"unit"}}, "unit-pg:skipped_by_user unit-my:skipped_by_user"},
		{&pb.SubmitRunRequest{Only: []string{"unit"}, Skip: []string{"unit-my"}}, "unit-my:skipped_by_user docs:not_in_only"},
		{&pb.SubmitRunRequest{Environment: "dev"}, ""},
		{&pb.SubmitRunRequest{Environment: "prod"}, "unit-pg:skip unit-my:skip"},
		{&pb.SubmitRunRequest{Changes: changed()}, "docs:if_false"},
		{&pb.SubmitRunRequest{Changes: changed("docsx/a", "docs/a.tmp")}, "docs:if_false"},
		{&pb.SubmitRunRequest{Changes: changed("main.go", "docs/a/b.md")}, ""},
		{&pb.SubmitRunRequest{Changes: changed(), Only: []string{"docs", "unit"}}, ""},
	} {
		c.req.WorkflowYaml = grouped
		res, err := b.runs.SubmitRun(t.Context(), c.req)
		if got := skippedSteps(res.GetRun()); err != nil || got != c.want {
			t.Errorf("%v: got %q, %v; want %q", c.req, got, err, c.want)
		}
	}
}

func TestEnvironmentSetsParamsAndCannotBeOverridden(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.submit(func(r *pb.SubmitRunRequest) { r.WorkflowYaml, r.Environment = grouped, "prod" })
	if run.GetEnvironment() != "prod" || run.GetParams()["replicas"] != "6" || run.GetTrust() != "member" {
		t.Errorf("run: %v", run)
	}
	_, err := b.runs.RetryRun(t.Context(), &pb.RetryRunRequest{Run: run.GetId(), Steps: []string{"unit"}})
	wantErr(t, "retry", err, ci.Conflict, "skipped in the environment prod")
	_, err = b.runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{WorkflowYaml: grouped, Environment: "prod", Only: []string{"unit-pg"}})
	wantErr(t, "only", err, ci.Invalid, "the environment prod skips it")
	_, err = b.runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{WorkflowYaml: grouped, Environment: "qa"})
	wantErr(t, "unknown", err, ci.Invalid, "it has dev, prod")
}

func TestGroupIDsInControlCalls(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.submit(func(r *pb.SubmitRunRequest) { r.WorkflowYaml, r.Changes = grouped, &pb.ChangedFiles{} }).GetId()
	b.finish(run, "unit-pg", b.attempt(run, "unit-pg"), 0)
	if s := b.get(run).GetSteps()[1]; s.GetGroup() != "unit" || s.GetMatrix()["db"] != "my" || s.GetWaitReason().GetCode() != "max_parallel" {
		t.Errorf("step: %v", s)
	}
	_, err := b.runs.CancelStep(t.Context(), &pb.CancelStepRequest{Run: run, Step: "unit"})
	wantErr(t, "cancel", err, ci.Invalid, "name one of unit-pg, unit-my")
	skipped, err := b.runs.SkipStep(t.Context(), &pb.SkipStepRequest{Run: run, Step: "unit", Reason: "flaky"})
	if got := skippedSteps(skipped.GetRun()); err != nil || got != "unit-my:skipped_by_user docs:if_false" {
		t.Errorf("skip: %s, %v", got, err)
	}
	retried, err := b.runs.RetryRun(t.Context(), &pb.RetryRunRequest{Run: run, Steps: []string{"unit", "docs"}})
	if err != nil || fmt.Sprint(retried.GetSteps()) != "[unit-pg unit-my docs]" || skippedSteps(retried.GetRun()) != "" {
		t.Errorf("retry: %v, %v", retried, err)
	}
}

func TestSubmitTakesIncludesFromTheRequest(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	req := &pb.SubmitRunRequest{WorkflowYaml: "include: {repo: example.com/ci, ref: v1, file: a.yaml}\nsteps: [uses: a]"}
	_, err := b.runs.SubmitRun(t.Context(), req)
	wantErr(t, "missing", err, ci.Invalid, "the request does not contain it")
	req.Includes = map[string]string{"example.com/ci@v1:a.yaml": "templates: {a: {step: {name: Shared, image: 'a:1'}}}"}
	if res, err := b.runs.SubmitRun(t.Context(), req); err != nil || res.GetRun().GetSteps()[0].GetName() != "Shared" {
		t.Errorf("got %v, %v", res, err)
	}
}

func TestRepeatRunKeepsTheEnvironment(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.submit(func(r *pb.SubmitRunRequest) { r.WorkflowYaml, r.Environment = grouped, "prod" })
	res, err := workflowService{b.api}.RepeatRun(callerContext(t, "bob", ""), &pb.RepeatRunRequest{Run: run.GetId()})
	if err != nil || res.GetRun().GetEnvironment() != "prod" || skippedSteps(res.GetRun()) != skippedSteps(run) {
		t.Errorf("got %v, %v", res, err)
	}
}
