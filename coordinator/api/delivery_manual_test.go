package api

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// protectedRun starts a run as a push to a protected ref would, in an upgraded cluster that has the member max.
func (b *fixture) protectedRun(text string) ci.RunID {
	b.t.Helper()
	b.do(&state.RaiseLevel{Level: state.Level})
	if !slices.ContainsFunc(b.store.View().Tokens(), func(t *ci.Token) bool { return t.User == "max" }) {
		b.as("max", ci.RoleMember, ci.DefaultTenant)
	}
	w, problems := spec.Parse([]byte("name: w\ndefaults: { image: 'go:1' }\nparams: { v: { default: 'go:1' } }\n"+text), spec.Options{})
	if err := problems.Err(); err != nil {
		b.t.Fatal(err)
	}
	res, err := b.api.cfg.Submitter.Submit(b.t.Context(), submit.Request{
		Tenant: ci.DefaultTenant, Actor: ci.System, Workflow: w, Trust: ci.TrustProtected, Trigger: &ci.Trigger{Repo: "link", Event: ci.OnPush},
	})
	if err != nil {
		b.t.Fatal(err)
	}
	return res.Run
}

// expectCall calls a method as a user, and checks the status and a part of the answer.
func (b *fixture) expectCall(user, method, body string, code int, want string) {
	b.t.Helper()
	if status, got := b.post("/slipway.v1."+method, "secret-"+user, body); status != code || !strings.Contains(got, want) {
		b.t.Errorf("%s %s by %s: %d %s, want %d with %q", method, body, user, status, got, code, want)
	}
}

func (b *fixture) endStep(run ci.RunID, step string, end ci.StepState) {
	b.t.Helper()
	b.do(&state.EndStep{Run: run, Step: step, Generation: b.store.View().Run(run).Step(step).Generation, State: end})
}

func TestRetriesAppendToTheRecordAndTheAuditLog(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.protectedRun("steps: [{ id: a, run: x }, { id: b, run: x }]")
	b.endStep(run, "a", ci.StepFailed)
	for _, more := range []string{`,"params":{"v":"other"},"env":{"FAST":"hunter2"}`, ""} {
		b.endStep(run, "b", ci.StepNotRun)
		b.expectCall("max", "RunService/RetryRun", fmt.Sprintf(`{"run":%q,"steps":["b"]%s}`, run, more), http.StatusOK, "")
	}
	var kinds []string
	for _, in := range b.get(string(run)).GetManualInputs() {
		kinds = append(kinds, in.GetBy()+" "+in.GetKind())
	}
	want := []string{"token:max retry_params", "token:max retry_env", "token:max retry_alone", "token:max retry_alone"}
	if !slices.Equal(kinds, want) {
		t.Errorf("the record is %q, want %q", kinds, want)
	}
	log := ask(b, "AdminService/ListAudit", fmt.Sprintf(`{"run":%q}`, run), &pb.ListAuditResponse{}).String()
	if !strings.Contains(log, "parameter v=") || !strings.Contains(log, "variable FAST") || strings.Contains(log, "hunter2") {
		t.Errorf("the audit log has %s", log)
	}
}

func TestMembersFreeTextInAnImageEndsProtection(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for user, want := range map[string]ci.Trust{"max": ci.TrustMember, "ada": ci.TrustProtected} {
		retried := b.protectedRun("steps: [{ id: a, run: x, image: '${{ params.v }}' }]")
		b.endStep(retried, "a", ci.StepFailed)
		b.expectCall(user, "RunService/RetryRun", fmt.Sprintf(`{"run":%q,"params":{"v":"mine"}}`, retried), http.StatusOK, "")

		blocked := b.protectedRun("steps: [{ id: ok, block: { fields: [{ key: v }] } }, { run: x, image: '${{ steps.ok.outputs.v }}' }]")
		b.do(&state.OpenStep{Run: blocked, Step: "ok", Generation: 1})
		b.expectCall(user, "ApprovalService/ApproveStep", fmt.Sprintf(`{"run":%q,"step":"ok","fields":{"v":"mine"}}`, blocked), http.StatusOK, "")

		for _, run := range []ci.RunID{retried, blocked} {
			if r := b.store.View().Run(run); r.Trust != want || len(r.Manual) != 1 {
				t.Errorf("after %s's input, the run is %s and records %v", user, r.Trust, r.Manual)
			}
		}
	}
}

func TestParametersCannotChangeAroundAnApproval(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.protectedRun("steps: [{ id: plan, run: x }, { id: ok, block: { allow: [ops] } }, { id: ship, run: x }]")
	b.endStep(run, "plan", ci.StepSkipped)
	b.do(&state.OpenStep{Run: run, Step: "ok", Generation: 1})
	b.do(&state.DecideStep{Run: run, Step: "ok", Generation: 1})
	b.endStep(run, "ship", ci.StepFailed)
	retry := func(scope string) string { return fmt.Sprintf(`{"run":%q,%s,"params":{"v":"other"}}`, run, scope) }
	b.expectCall("max", "RunService/RetryRun", retry(`"steps":["ship"]`), http.StatusForbidden, "was approved without them")
	b.expectCall("max", "RunService/RetryRun", retry(`"steps":["plan"]`), http.StatusForbidden, "was approved without them")
	b.expectCall("max", "RunService/RetryRun", retry(`"from":"ok"`), http.StatusOK, "")
}

func TestParentRecordsItsChildsInput(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	parent, child := b.protectedRun("steps: [{ id: tests, trigger: { workflow: tests } }]"), b.protectedRun("steps: [{ id: a, run: x }]")
	b.do(&state.OpenStep{Run: parent, Step: "tests", Generation: 1})
	b.expectCall("max", "RunService/SkipStep", fmt.Sprintf(`{"run":%q,"step":"a","reason":"slow"}`, child), http.StatusOK, "")
	b.do(&state.SetChild{Run: parent, Step: "tests", Generation: 1, Child: child, State: ci.StepPassed})
	if got := fmt.Sprint(b.store.View().Run(parent).Manual); got != "[max skipped step a in run "+string(child)+"]" {
		t.Errorf("the parent records %s", got)
	}
}

func TestDeploymentWorkflowCannotBeSkipped(t *testing.T) {
	t.Parallel()
	for phase, refused := range map[string]bool{"deploying": true, "rolling_back": true, "verifying": false} {
		r := &ci.Run{Trigger: &ci.Trigger{Promotion: &ci.PromotionRun{Phase: phase}}}
		if err := checkSkip(r); (err != nil) != refused {
			t.Errorf("a skip while %s: %v", phase, err)
		}
	}
}

func TestGuardedServices(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.hostShop()
	b.as("max", ci.RoleMember, "shop")
	key := service.Key{Environment: "beta", Service: "tool"}
	b.do(&state.CreateRelease{Release: service.Release{ID: "tool", Tenant: "shop", Image: "api:1", File: service.File{Service: key.Service}}})
	b.do(&state.StartDeployment{ID: "tool", Key: key, Kind: service.KindDeploy, Release: "tool"})
	const policy = `{"tenant":"shop","text":"policy: p\napplies: {service: shop-api}\npromote: {approvals: 1}"`
	const exec = `{"environment":"beta","service":"shop-api","command":["env"]}`
	b.expectCall("ada", "PolicyService/ApplyPolicy", policy+`,"dry_run":true}`, http.StatusOK, "beside guarded ones in beta: tool")
	b.expectCall("max", "ConsoleService/StartExec", exec, http.StatusBadRequest, "no running instance")

	b.expectCall("ada", "PolicyService/ApplyPolicy", policy+"}", http.StatusOK, "beside guarded ones in beta: tool")
	b.expectCall("max", "ConsoleService/StartExec", exec, http.StatusForbidden, "a policy covers its promotions")
	b.expectCall("ada", "ConsoleService/StartExec", exec, http.StatusBadRequest, "no running instance")
	res := ask(b, "EnvironmentService/GetEnvironment", `{"name":"beta"}`, &pb.GetEnvironmentResponse{})
	if !slices.Equal(res.GetUnguarded(), []string{"tool"}) {
		t.Errorf("unguarded: %v", res.GetUnguarded())
	}
}

func TestBindService(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.hostShop()
	b.as("max", ci.RoleMember, "shop")
	b.as("mia", ci.RoleAdmin, "shop")
	const url = "https://example.com/shop"
	for _, r := range []ci.Repo{
		{ID: "a", Tenant: "shop", Dir: "api"}, {ID: "b", Tenant: "shop", Dir: "web"}, {ID: "c", Tenant: ci.DefaultTenant},
	} {
		r.Name, r.URL = url, url
		b.do(&state.LinkRepo{Repo: r})
	}
	const method = "SourceService/BindService"
	b.expectCall("max", method, `{"service":"shop-api","repo":"a"}`, http.StatusForbidden, "admin")
	b.expectCall("ada", method, `{"service":"shop-api","repo":"c"}`, http.StatusNotFound, "is not linked")
	b.expectCall("mia", method, `{"service":"shop-api"}`, http.StatusBadRequest, "name the linked repository")
	b.expectCall("mia", method, `{"service":"shop-api","repo":"`+url+`"}`, http.StatusBadRequest, "./api, ./web")
	b.expectCall("mia", method, `{"service":"shop-api","repo":"`+url+`","path":"api"}`, http.StatusOK, url+" (api)")
	b.expectCall("max", "HostingService/GetService", `{"environment":"beta","service":"shop-api"}`, http.StatusOK, url+" (api)")
	b.expectCall("max", "PromotionService/ListPipelines", `{"service":"shop-api"}`, http.StatusOK, url+" (api)")
}
