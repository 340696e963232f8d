package state

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// targetWorld has deployed shop's api to every environment, twice to prod, and as the sandboxes
// open and closed. Its service vault, in the environment two, uses a protected secret.
func targetWorld(t *testing.T) *world {
	w := hostingWorld(t)
	for name, tier := range map[string]service.Tier{"prod": service.TierProduction, "governed": "", "approved": "", "two": "", "sandbox": "", "empty": ""} {
		w.must(&PutEnvironment{Environment: service.Environment{Name: name, Tier: tier}, Create: true})
	}
	w.must(&SetLimits{Tenant: "shop"})
	w.must(&ApplyPolicy{Text: "p", Policy: policy.Policy{Name: "p", Applies: policy.Scope{Environments: []string{"governed"}}, Promote: &policy.Promote{}}})
	w.must(&SetSecret{ID: ci.SecretID{Tenant: "shop", Kind: ci.SecretValue, Name: "key"}, Value: ci.Sealed{Key: "dk", Data: []byte("v")}, Protected: new(true)})
	for i, name := range []string{"beta/api", "prod/api", "prod/api", "governed/api", "approved/api", "two/api", "two/vault", "sandbox/api/open", "sandbox/api/closed"} {
		key, id := service.ParseKey(name), "r"+strconv.Itoa(i)
		op := releaseOf(id, "shop", key.Service, service.Config{})
		op.Release.Trust = ci.TrustProtected
		switch settings := &op.Release.File.Default; name {
		case "approved/api":
			settings.Approvals = &service.Approvals{Count: 1}
		case "two/vault":
			settings.Config.Secrets = map[string]string{"KEY": "key"}
		case "sandbox/api/open", "beta/api":
			settings.Sandbox = &service.Sandbox{AllowTenants: []ci.TenantID{"bank"}}
		case "sandbox/api/closed":
			settings.Sandbox, settings.Config.Allow = &service.Sandbox{}, []string{"bank"}
		}
		w.must(op)
		w.must(&StartDeployment{ID: id, Key: key, Kind: service.KindDeploy, Release: id})
		w.finish(key)
	}
	return w
}

func TestQueueResolvesAndAuthorizesTheTarget(t *testing.T) {
	t.Parallel()
	w := targetWorld(t)
	hash := w.put(ci.Step{ID: "probe", RunsIn: ci.RunsInEnvironment})
	verify := func(key string, deployment int) *ci.Target {
		k := service.ParseKey(key)
		return &ci.Target{Environment: k.Environment, Service: k.Service, Sandbox: k.Sandbox, Deployment: deployment, Granted: true}
	}
	for i, c := range []struct {
		run              ci.Run
		service, sandbox string
		want             string // the target, or a part of the refusal
	}{
		{run: ci.Run{Environment: "beta"}, want: "-> beta/api 1"},
		{run: ci.Run{}, want: "has no environment"},
		{run: ci.Run{Environment: "nowhere"}, want: "there is no environment"},
		{run: ci.Run{Environment: "empty"}, want: "has no service in empty"},
		{run: ci.Run{Environment: "beta", Trust: ci.TrustUntrusted}, want: "from a fork"},
		{run: ci.Run{Environment: "prod", Trust: ci.TrustProtected}, want: "production environment"},
		{run: ci.Run{Environment: "governed"}, want: "a policy covers"},
		{run: ci.Run{Environment: "approved"}, want: "requires approvals"},
		{run: ci.Run{Environment: "two"}, want: "several services in two (api, vault)"},
		{run: ci.Run{Environment: "two"}, service: "api", want: "-> two/api 1"},
		{run: ci.Run{Environment: "two"}, service: "vault", want: "trust level member cannot read"},
		{run: ci.Run{Environment: "two", Trust: ci.TrustProtected}, service: "vault", want: "-> two/vault 1"},
		{run: ci.Run{Environment: "sandbox"}, sandbox: "closed", want: "-> sandbox/api/closed 1"},

		{run: ci.Run{Target: verify("prod/api", 1)}, want: "-> prod/api 1"},
		{run: ci.Run{Target: verify("prod/api", 0)}, service: "api", want: "-> prod/api 2"},
		{run: ci.Run{Target: &ci.Target{Environment: "prod", Service: "api"}}, want: "production environment"},
		{run: ci.Run{Target: verify("prod/vault", 1)}, service: "api", want: "production environment"},
		{run: ci.Run{Target: verify("two/vault", 1)}, want: "-> two/vault 1"},
		{run: ci.Run{Target: verify("two/api", 1)}, service: "vault", want: "cannot read"},
		{run: ci.Run{Target: verify("two/vault", 1), Trust: ci.TrustUntrusted}, want: "cannot read"},
		{run: ci.Run{Target: verify("sandbox/api/open", 1), Trust: ci.TrustUntrusted}, want: "-> sandbox/api/open 1"},
		{run: ci.Run{Target: verify("sandbox/api/open", 1), Trust: ci.TrustUntrusted}, sandbox: "closed", want: "from a fork"},

		{run: ci.Run{Tenant: "bank", Environment: "sandbox"}, service: "api", sandbox: "open", want: "-> sandbox/api/open 1"},
		{run: ci.Run{Tenant: "bank", Environment: "sandbox"}, service: "api", sandbox: "closed", want: "is not deployed, or its allow_tenants"},
		{run: ci.Run{Tenant: "bank", Environment: "sandbox"}, service: "api", sandbox: "gone", want: "is not deployed, or its allow_tenants"},
		{run: ci.Run{Tenant: "default", Environment: "sandbox"}, service: "api", sandbox: "open", want: "allow_tenants"},
		{run: ci.Run{Tenant: "bank", Environment: "beta"}, service: "api", want: "tenant bank has not deployed"},
		{run: ci.Run{Tenant: "bank", Target: verify("beta/api", 1)}, want: "tenant bank has not deployed"},
	} {
		r := c.run
		r.ID, r.Tenant, r.WorkflowHash = ci.RunID("run"+strconv.Itoa(i)), cmp.Or(r.Tenant, "shop"), hash
		w.must(&CreateRun{Run: r})
		w.must(&QueueAttempt{Run: r.ID, Step: "probe", Attempt: ci.AttemptID(r.ID), Service: c.service, Sandbox: c.sandbox})
		s := w.step(r.ID, "probe")
		got := s.Message
		if a := s.Last(); a != nil {
			got = fmt.Sprintf("-> %s %d", TargetKey(a.Target), a.Target.Deployment)
			if d := w.s.View().TargetDeployment(&r, a); (d != nil) != (r.Tenant == "shop") {
				t.Errorf("case %d: a step of tenant %s receives the deployment %+v", i, r.Tenant, d)
			}
		} else if s.State != ci.StepFailed || s.Reason != ci.ReasonPolicy {
			t.Errorf("case %d: the refused step is %s (%s)", i, s.State, s.Reason)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("case %d: got %q, want %q", i, got, c.want)
		}
	}
}

func TestTargetAfterDeployStep(t *testing.T) {
	t.Parallel()
	v := targetWorld(t).s.View()
	for name, c := range map[string]struct {
		change  func(r *ci.Run)
		service string
		want    string
	}{
		"the last deploy step": {func(*ci.Run) {}, "", "-> prod/api 1"},
		"a skipped one":        {func(r *ci.Run) { r.Steps[1].State = ci.StepSkipped }, "", "-> beta/api 1"},
		"none passed":          {func(r *ci.Run) { r.Steps[0].State, r.Steps[1].State = ci.StepSkipped, ci.StepSoftFailed }, "", "production environment"},
		"not upstream":         {func(r *ci.Run) { r.Workflow.Steps[3].Needs = nil }, "", "production environment"},
		"finally":              {func(r *ci.Run) { r.Workflow.Steps[3].Needs, r.Workflow.Steps[3].Finally = nil, true }, "", "-> prod/api 1"},
		"not a deploy step":    {func(r *ci.Run) { r.Workflow.Steps[1].Deploy = nil }, "", "-> beta/api 1"},
		"parallel":             {func(r *ci.Run) { r.Workflow.Steps[1].Needs = nil }, "", "deployed both"},
		"another service":      {func(r *ci.Run) { r.Steps[0].State, r.Steps[1].Outputs["service"] = ci.StepSkipped, "web" }, "api", "production environment"},
		"the named service":    {func(r *ci.Run) { r.Steps[1].Outputs["service"] = "web" }, "api", "-> beta/api 1"},
		"override":             {func(r *ci.Run) { r.Steps[2].Override.Env = map[string]string{"A": "1"} }, "", "production environment"},
		"late retry":           {func(r *ci.Run) { r.Steps[3].Generation = 2 }, "", "production environment"},
		"timely retry":         {func(r *ci.Run) { r.Steps[3].Generation, r.Steps[1].Outputs["deployment"] = 2, "2" }, "", "-> prod/api 2"},
	} {
		r := NewRun(&ci.Run{Tenant: "shop", Environment: "prod"}, &ci.Workflow{Steps: []ci.Step{
			{ID: "beta", Deploy: &ci.DeployStep{}},
			{ID: "prod", Deploy: &ci.DeployStep{}, Needs: []string{"beta"}},
			def("between", "beta", "prod"),
			{ID: "probe", RunsIn: ci.RunsInEnvironment, Needs: []string{"between"}},
		}}, ci.System, Stamp{})
		for _, s := range r.Steps[:2] {
			s.State, s.Outputs = ci.StepPassed, map[string]string{"environment": s.ID, "service": "api", "deployment": "1"}
		}
		c.change(r)
		target, err := v.findTarget(r, &r.Workflow.Steps[3], c.service, "")
		if err == nil {
			err = v.AuthorizeTarget(r, target)
		}
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("-> %s %d", TargetKey(target), target.Deployment)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
