package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/identity/secrets"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const planMethod = "PlanService/PlanChanges"

// forbiddenOutside fails every check that leaves the coordinator.
type forbiddenOutside struct{ noDrivers }

func (forbiddenOutside) Region() string { return "eu-west-1" }

func (forbiddenOutside) CheckAccount(context.Context, string, service.AWSAccount) error {
	return errors.New("the plan has assumed a role")
}

func (forbiddenOutside) CheckDriver(context.Context, *scale.Group) error {
	return errors.New("the plan has run a driver")
}

func (forbiddenOutside) CheckProgram(string) error { return nil }

type planJoins struct{ Joins }

func (planJoins) Pin() string { return strings.Repeat("0", 64) }

func (planJoins) NodePorts() []string { return nil }

func (planJoins) InstallScript() (url, sha256 string, err error) { return "", "", nil }

// planFixture has a vault without keys or a store, which therefore cannot read or write a secret.
func planFixture(t *testing.T) *fixture {
	b := previewFixture(t)
	b.api.cfg.Vault = &secrets.Vault{}
	b.api.cfg.Scaling = forbiddenOutside{}
	b.api.cfg.AWSAccounts = forbiddenOutside{}
	b.api.cfg.Joins = planJoins{}
	b.do(&state.PutForge{Forge: ci.Forge{Name: "runners", Kind: ci.ForgeGitea, URL: "https://runners.test"}})
	return b
}

func (b *fixture) plan(changes ...string) *pb.PlanChangesResponse {
	b.t.Helper()
	return ask(b, planMethod, planRequest(changes...), &pb.PlanChangesResponse{})
}

func planRequest(changes ...string) string {
	return `{"changes":[{` + strings.Join(changes, "},{") + `}]}`
}

func applyPolicyChange(text string) string {
	return fmt.Sprintf(`"apply_policy":{"cluster":true,"text":%q}`, text)
}

// everyChange creates objects, changes them and removes them, so each change is refused unless the earlier ones took effect.
var everyChange = []string{
	`"create_tenant":{"id":"blog"}`,
	`"set_grant":{"tenant":"blog","grant":"docker_raw","held":true}`,
	`"set_quota":{"tenant":"blog","limit":{"running_steps":1}}`,
	`"set_image_quota":{"tenant":"blog","quota_bytes":1}`,
	`"set_backup_quota":{"tenant":"blog","quota_bytes":1}`,
	`"set_role_binding":{"tenant":"blog","user":"vic","role":"admin"}`,
	`"create_pool":{"name":"blog","tenant":"blog"}`,
	`"scale_pool":{"pool":"blog","settings":{"asg":"hosts","max":1}}`,
	`"link_repo":{"tenant":"blog","url":"https://forge.test/acme/blog"}`,
	`"create_environment":{"name":"draft","settings":{"pools":["blog"]}}`,
	`"update_environment":{"name":"draft","settings":{"aws_role":"arn:aws:iam::123456789012:role/draft"}}`,
	`"apply_policy":{"tenant":"blog","text":"{policy: own, promote: {approvals: 1}}"}`,
	`"set_variable":{"tenant":"blog","name":"A","repo":"https://forge.test/acme/blog"}`,
	`"set_secret":{"tenant":"blog","name":"A","environment":"draft","value":"dGV4dA=="}`,
	`"set_actions_settings":{"runners":{"runners":[{"labels":["big"],"image":"ubuntu:24.04"}]}}`,
	`"create_join_token":{}`,
	`"serve_label":{"tenant":"blog","url":"https://runners.test/acme","label":"big"}`,
	`"unserve_label":{"tenant":"blog","url":"https://runners.test/acme","label":"big"}`,
	`"remove_secret":{"tenant":"blog","name":"A","environment":"draft"}`,
	`"remove_variable":{"tenant":"blog","name":"A","repo":"https://forge.test/acme/blog"}`,
	`"remove_policy":{"tenant":"blog","name":"own"}`,
	`"remove_environment":{"name":"draft"}`,
	`"unlink_repo":{"tenant":"blog","repo":"https://forge.test/acme/blog"}`,
	`"unscale_pool":{"pool":"blog"}`,
	`"remove_pool":{"name":"blog"}`,
	`"remove_role_binding":{"tenant":"blog","user":"vic"}`,
	`"delete_tenant":{"tenant":"blog","confirm":"blog"}`,
}

func TestViewerPlansEveryChangeAndChangesNothing(t *testing.T) {
	t.Parallel()
	b := planFixture(t)
	viewer := b.user("vic", roles{"": ci.RoleViewer})
	tenantAdmin := b.user("mia", roles{ci.DefaultTenant: ci.RoleAdmin, "shop": ci.RoleAdmin})
	before := b.store.View().Hash()
	b.call(http.StatusOK, viewer, planMethod, planRequest(everyChange...))
	b.call(http.StatusForbidden, tenantAdmin, planMethod, planRequest(everyChange[0]))
	if b.store.View().Hash() != before {
		t.Error("the plan has changed the state")
	}
	fields := (&pb.PlannedChange{}).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if !strings.Contains(planRequest(everyChange...), fmt.Sprintf("{%q:", fields.Get(i).Name())) {
			t.Errorf("everyChange lacks %s", fields.Get(i).Name())
		}
	}
}

func TestPlanIsRefusedLikeItsChanges(t *testing.T) {
	t.Parallel()
	b := planFixture(t)
	for change, want := range map[string]string{
		``: "cannot plan",
		`"set_role_binding":{"user":"bob","role":"owner"}`:                              "there is no role",
		`"set_actions_settings":{"public_token":"secret"}`:                              "cannot include tokens",
		`"set_secret":{"name":"A","value":""}`:                                          "is empty",
		`"set_secret":{"name":"A","git":{"url":"https://forge.test"}}`:                  "cannot include credentials",
		`"link_repo":{"url":"https://forge.test/acme/blog","leave_out":{"jobs":["a"]}}`: "add --actions",
		`"remove_environment":{"name":"beta"}`:                                          "is deployed there",
		applyPolicyChange("{policy: typo, reveiw: {}}"):                                 "cannot use this policy",
	} {
		b.refuses(planMethod, planRequest(change), want)
	}
	const grant = `"changes":[{"set_grant":{"tenant":"blog","grant":"docker_raw"}}]`
	b.refuses(planMethod, "{"+grant+"}", "there is no tenant")
	assumed := `{"assumed":[{"remove_policy":{"name":"gate"}},{"remove_pool":{"name":"none"}},{"create_tenant":{"id":"blog"}}],` + grant + "}"
	res := ask(b, planMethod, assumed, &pb.PlanChangesResponse{})
	wantEffects(t, res.GetEffects())
	wantEffects(t, res.GetDroppedGates())
}

func TestPlanListsDroppedGates(t *testing.T) {
	t.Parallel()
	const removeGate = `"remove_policy":{"name":"gate"}`
	const released = "proceeds promotion p-shop...no longer waits for: 0 of 1 approvals"
	const unguarded = "changes service beta/shop-api...no longer guards its promotions"
	for _, tc := range []struct {
		name string
		// stored is a policy besides those of the fixture.
		stored  string
		changes []string
		want    []string
	}{
		{name: "a removal", changes: []string{removeGate}, want: []string{released, unguarded}},
		{
			name: "one of two equal policies", stored: "{policy: twin, promote: {approvals: 1}}",
			changes: []string{removeGate}, want: []string{released, unguarded},
		},
		{
			name: "a weaker rule beside an equal policy", stored: "{policy: twin, promote: {approvals: 1}}",
			changes: []string{applyPolicyChange("{policy: gate, promote: {covers: [scale]}}")}, want: []string{released},
		},
		{
			name: "a tier that the policy does not select", stored: "{policy: gate, applies: {tier: [development, staging]}, promote: {approvals: 1}}",
			changes: []string{`"update_environment":{"name":"beta","settings":{"tier":"production"}}`}, want: []string{released, unguarded},
		},
		{
			name: "an egress policy", stored: "{policy: net, egress: ['10.30.0.0/16']}",
			changes: []string{`"remove_policy":{"name":"net"}`}, want: []string{"changes service test/api...no longer guards its egress"},
		},
		{name: "a review policy", changes: []string{`"remove_policy":{"name":"review"}`}, want: []string{"changes pull request acme/shop#1"}},
		{name: "a rename", changes: []string{applyPolicyChange("{policy: new, promote: {approvals: 1}}"), removeGate}},
		{name: "a stricter rule", changes: []string{applyPolicyChange("{policy: gate, promote: {approvals: 2}}")}},
		{name: "the last link of a pull request", changes: []string{`"unlink_repo":{"repo":"link"}`}},
		{
			name: "a policy that guards nothing", stored: "{policy: idle, applies: {service: none}, promote: {approvals: 1}}",
			changes: []string{`"remove_policy":{"name":"idle"}`},
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			b := planFixture(t)
			if tc.stored != "" {
				b.policyEffects(tc.stored, false)
			}
			wantEffects(t, b.plan(tc.changes...).GetDroppedGates(), tc.want...)
		})
	}
}

func TestPlanGuardsTheLaterStagesOfAPipeline(t *testing.T) {
	t.Parallel()
	b := planFixture(t)
	file := service.File{Service: "shop-api", Pipeline: []string{"beta", "live"}}
	b.do(&state.CreateRelease{Release: service.Release{ID: "next", Tenant: "shop", Image: "api:2", File: file}})
	b.policyEffects("{policy: manual, applies: {environment: live}, promote: {auto: false}}", false)
	wantEffects(t, b.plan(`"remove_policy":{"name":"manual"}`).GetDroppedGates(), "changes service live/shop-api")
}

func TestPlanAssumesOnlyTheRemovalOfGroupsAndEnvironments(t *testing.T) {
	t.Parallel()
	b := planFixture(t)
	b.do(&state.CreateTenant{Tenant: ci.Tenant{ID: "blog"}})
	b.do(&state.CreatePool{Pool: ci.Pool{Name: "blog", Tenant: "blog"}})
	b.do(&state.PutEnvironment{Environment: service.Environment{Name: "draft", Pools: []string{"blog"}}, Create: true})
	b.do(&state.PutScaleGroup{Pool: "blog", Group: "g", Spec: secretGroup(t)})
	b.do(&state.ChangeScaledHosts{Group: "blog/g", Changes: []scale.Change{{Action: scale.Attach, Host: "h1", Machine: "i-secret"}}})
	b.do(&state.CreateToken{Token: ci.Token{ID: "blog-token", Hash: "blog-hash", User: "writer", Role: ci.RoleMember, Tenant: "blog"}})
	const removePool, deleteTenant = `"remove_pool":{"name":"blog"}`, `"delete_tenant":{"tenant":"blog","confirm":"blog"}`
	for _, change := range []string{removePool, deleteTenant} {
		res := b.plan(change)
		wantEffects(t, res.GetPrerequisites(), "blocks environment draft", "blocks scaling group blog/g")
		if strings.Contains(fmt.Sprint(res.GetEffects()), "blocks") {
			t.Errorf("%s is blocked: %v", change, res.GetEffects())
		}
	}
	wantEffects(t, b.plan(deleteTenant).GetEffects(), "ends token blog-token")
	viewer := b.user("vic", roles{"": ci.RoleViewer})
	_, shown := b.post("/slipway.v1."+planMethod, viewer, planRequest(deleteTenant))
	if !strings.Contains(shown, "blog/g") || strings.Contains(shown, "blog-token") || strings.Contains(shown, "i-secret") {
		t.Errorf("a viewer gets %s", shown)
	}

	b.do(&state.CreateJoinToken{Token: ci.JoinToken{ID: "join", Hash: "join-hash", Role: ci.NodeAgent, Uses: 1, Pool: "blog"}, TTL: maxJoinTTL})
	b.refuses(planMethod, planRequest(removePool), "join token join is in it")
	wantEffects(t, b.plan(`"delete_tenant":{"tenant":"shop","confirm":"shop"}`).GetEffects(), "blocks service beta/shop-api")
}

func TestViewerOfAllTenantsSeesOnlyTheSettingsOfADriver(t *testing.T) {
	t.Parallel()
	b := planFixture(t)
	b.do(&state.PutScaleGroup{Pool: "default", Group: "g", Spec: secretGroup(t)})
	b.do(&state.ChangeScaledHosts{Group: "default/g", Changes: []scale.Change{{Action: scale.Attach, Host: "h1", Machine: "i-hidden"}}})
	b.do(&state.ReportScaleDriver{Group: "default/g", Error: "hidden error"})
	_, shown := b.post("/slipway.v1.FleetService/GetPoolScaling", b.user("vic", roles{"": ci.RoleViewer}), "{}")
	if !strings.Contains(shown, "secret-asg") || strings.Contains(shown, "hidden") {
		t.Errorf("a viewer gets %s", shown)
	}
}
