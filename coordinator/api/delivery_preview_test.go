package api

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const previewMethod = "PreviewService/PreviewChange"

// wantEffects checks that each wanted text starts a row. "..." in it skips any text.
func wantEffects(t *testing.T, effects []*pb.Dependent, want ...string) {
	t.Helper()
	var rows []string
	for _, e := range effects {
		rows = append(rows, fmt.Sprintf("%s %s %s: %s", e.GetEffect(), e.GetKind(), e.GetName(), e.GetDetail()))
	}
	for _, text := range want {
		start, later, _ := strings.Cut(text, "...")
		if !slices.ContainsFunc(rows, func(row string) bool { return strings.HasPrefix(row, start) && strings.Contains(row, later) }) {
			t.Errorf("no row %q in:\n%s", text, strings.Join(rows, "\n"))
		}
	}
	if len(want) == 0 && len(rows) > 0 {
		t.Errorf("unexpected effects: %q", rows)
	}
}

func (b *fixture) policyEffects(text string, dryRun bool) []*pb.Dependent {
	b.t.Helper()
	return ask(b, "PolicyService/ApplyPolicy", fmt.Sprintf(`{"text":%q,"dry_run":%t}`, text, dryRun), &pb.ApplyPolicyResponse{}).GetEffects()
}

// deployAPI completes a deployment of api to the environment test, with more keys in its service file.
func (b *fixture) deployAPI(keys string) {
	b.t.Helper()
	request := fmt.Sprintf(`{"environment":"test","image":"api:1","service_yaml":%q}`, "{service: api, deploy: {port: 80}, "+keys+"}")
	ask(b, "DeployService/Deploy", request, &pb.DeployResponse{})
	b.do(&state.ReconcileService{Key: testAPI, Version: b.store.View().Service(testAPI).Version, Phase: service.PhaseSucceeded})
}

// previewFixture has test/api with a secret and a certificate, and beta/shop-api with a promotion that waits for an approval.
func previewFixture(t *testing.T) *fixture {
	b := hostingBed(t)
	b.do(&state.RaiseLevel{Level: state.Level})
	b.hostShop()
	b.promoteShop()
	b.do(&state.PutDataKeys{Keys: []ci.DataKey{{ID: "key", WrappedBy: "wk", Wrapped: []byte("w")}}})
	sealed := ci.Sealed{Key: "key", Data: []byte("value")}
	b.do(&state.SetSecret{ID: ci.SecretID{Tenant: ci.DefaultTenant, Kind: ci.EnvironmentSecret("test"), Name: "DB"}, Value: sealed})
	b.do(&state.SetSecret{ID: ci.SecretID{Tenant: "shop", Kind: ci.EnvironmentSecret("live"), Name: "KEY"}, Value: sealed})
	b.do(&state.ReserveDomain{Domain: "example.com", Tenant: ci.DefaultTenant})
	b.rollOut("test", "port: 80, public: true, hosts: [api.example.com], secrets: [DB]", 1)
	b.do(&state.UploadCertificate{
		ID:   state.CertificateID{Tenant: ci.DefaultTenant, Environment: "test", Name: "api.example.com"},
		Pair: state.KeyPair{Names: []string{"api.example.com"}, Key: sealed, NotAfter: time.Now().Add(time.Hour)},
	})
	for _, name := range []string{"forge", "unused"} {
		b.do(&state.PutForge{Forge: ci.Forge{Name: name, Kind: "gitea", URL: "https://" + name + ".test", Credential: sealed, WebhookSecret: sealed}})
	}
	b.do(&state.LinkRepo{Repo: ci.Repo{
		ID: "link", Tenant: "shop", Forge: "forge", ForgeID: 1, Name: "acme/shop", URL: "https://forge.test/acme/shop", DefaultBranch: "main",
	}})
	b.do(&state.PutPull{Link: "link", Pull: policy.Pull{Number: 1, Head: "h", Base: "main", State: policy.PullWaiting}})
	b.policyEffects("{policy: gate, promote: {approvals: {count: 1}}}", false)
	b.policyEffects("{policy: review, review: {approvals: 1}}", false)
	b.user("bob", roles{"shop": ci.RoleMember})
	return b
}

var previewCases = []struct {
	name    string
	prepare state.Op
	change  string
	want    []string
}{
	{
		name: "removing a policy starts a promotion", change: `"remove_policy":{"name":"gate"}`,
		want: []string{"proceeds promotion p-shop", "changes service beta/shop-api...from cluster policy gate v1 to none"},
	},
	{name: "removing a review policy", change: `"remove_policy":{"name":"review"}`, want: []string{"ends pull request acme/shop#1", "changes repository"}},
	{name: "unlinking", change: `"unlink_repo":{"repo":"link"}`, want: []string{"ends repository", "ends pull request acme/shop#1"}},
	{name: "removing a forge", change: `"remove_forge":{"name":"unused"}`, want: []string{"ends forge unused"}},
	{
		name: "another domain", change: `"update_environment":{"name":"test","settings":{"domain":"new.test"}}`,
		want: []string{"breaks service test/api...api.test.localhost", "changes service test/api...api.new.test"},
	},
	{
		name: "removing an IAM role", change: `"update_environment":{"name":"beta","settings":{"roles":{"shop":""}}}`,
		want: []string{"changes service beta/shop-api...role/shop to none"},
	},
	{name: "an unchanged setting", change: `"update_environment":{"name":"test","settings":{"tier":"development"}}`},
	{name: "removing an environment", change: `"remove_environment":{"name":"live"}`, want: []string{"ends environment live", "ends secret KEY"}},
	{
		name: "removing a secret in use", change: `"remove_secret":{"tenant":"default","name":"DB","environment":"test"}`,
		want: []string{"breaks service test/api: its next deployment is refused", "ends secret DB"},
	},
	{name: "canceling", change: `"cancel_promotion":{"id":"p-shop"}`, want: []string{"ends promotion p-shop"}},
	{
		name: "blocking", change: `"block_release":{"service":"shop-api","release":"r1","reason":"corrupts"}`,
		want: []string{"waits promotion p-shop...corrupts", "stays service beta/shop-api"},
	},
	{
		name: "unblocking", prepare: &state.BlockRelease{Release: "rel", Reason: "corrupts"},
		change: `"unblock_release":{"service":"shop-api","release":"r1"}`,
		want:   []string{"changes promotion p-shop...still waits", "changes release shop-api r1"},
	},
	{name: "removing a role", change: `"remove_role_binding":{"tenant":"shop","user":"bob"}`, want: []string{"changes user bob...from member to none"}},
	{name: "removing a provider", change: `"remove_provider":{"name":"sso"}`, want: []string{"changes user bob...from member to none"}},
	{
		name: "releasing ownership", prepare: &state.RemoveService{Key: testAPI, KeepOwned: true},
		change: `"release_owned":{"environment":"test","service":"api"}`, want: []string{"ends ownership test/api...DB"},
	},
	{
		name:   "removing a volume",
		change: `"remove_volume":{"environment":"beta","service":"shop-api","name":"data","confirm":"beta/shop-api/data"}`,
		want:   []string{"ends volume beta/shop-api/data...has no backup"},
	},
	{
		name: "removing a certificate", change: `"remove_certificate":{"tenant":"default","environment":"test","name":"api.example.com"}`,
		want: []string{"breaks service test/api: it has no HTTPS at api.example.com", "ends certificate api.example.com"},
	},
	{name: "removing the only host", change: `"remove_agent":{"agent":"host"}`, want: []string{"breaks service test/api...no other host", "ends agent host"}},
	{name: "releasing a domain", change: `"release_domain":{"domain":"example.com"}`, want: []string{"ends domain example.com"}},
	{name: "revoking a grant", change: `"set_grant":{"tenant":"default","grant":"docker_raw"}`, want: []string{"breaks tenant default...docker: raw"}},
}

func TestPreviewListsEffectsAndChangesNothing(t *testing.T) {
	t.Parallel()
	tested := ""
	for _, tc := range previewCases {
		tested += tc.change
		t.Run(tc.name, func(t *testing.T) {
			b := previewFixture(t)
			if tc.prepare != nil {
				b.do(tc.prepare)
				b.finishRemovals()
			}
			viewer := b.user("vic", roles{"": ci.RoleViewer})
			before := b.store.View().Hash()
			request := "{" + tc.change + "}"
			wantEffects(t, ask(b, previewMethod, request, &pb.PreviewChangeResponse{}).GetEffects(), tc.want...)
			if b.store.View().Hash() != before {
				t.Error("the preview has changed the state")
			}
			b.call(http.StatusForbidden, viewer, previewMethod, request)
		})
	}
	fields := (&pb.PreviewChangeRequest{}).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if !strings.Contains(tested, fmt.Sprintf("%q:", fields.Get(i).Name())) {
			t.Errorf("%s has no case", fields.Get(i).Name())
		}
	}
}

func TestPreviewIsRefusedLikeItsChange(t *testing.T) {
	t.Parallel()
	b := previewFixture(t)
	b.refuses(previewMethod, `{}`, "has no change")
	b.refuses(previewMethod, `{"remove_environment":{"name":"beta"}}`, "is deployed there")
	mixed := b.user("mia", roles{ci.DefaultTenant: ci.RoleAdmin, "shop": ci.RoleViewer})
	b.call(http.StatusForbidden, mixed, previewMethod, `{"cancel_promotion":{"id":"p-shop"}}`)
	b.call(http.StatusForbidden, mixed, previewMethod, `{"remove_environment":{"name":"live"}}`)
	b.call(http.StatusOK, mixed, previewMethod, `{"remove_secret":{"tenant":"default","name":"DB","environment":"test"}}`)
}

func TestPreviewOnlyCountsOtherTenants(t *testing.T) {
	t.Parallel()
	b := previewFixture(t)
	trial := b.api.copyState()
	_, err := trial.Propose(t.Context(), state.Command{Actor: ci.System, Op: &state.RemovePolicy{Policy: "gate"}})
	if err != nil {
		t.Fatal(err)
	}
	effects := renderDependents(trial.Effects(t.Context(), Caller{Tenant: ci.DefaultTenant}.knows))
	wantEffects(t, effects, "changes service test/api", "changes service (1 more): in other tenants")
	if strings.Contains(fmt.Sprint(effects), "shop") {
		t.Errorf("the effects name another tenant's objects: %v", effects)
	}
}

func TestPolicyNamesWhatItsEgressCuts(t *testing.T) {
	t.Parallel()
	b := hostingBed(t)
	b.deployAPI("egress: ['10.20.0.7:5432'], peers: {pay: 'https://203.0.113.9', erp: 'https://erp.internal', near: 'http://10.30.0.1'}")
	const text = "{policy: net, egress: ['10.30.0.0/16']}"
	for _, dryRun := range []bool{true, false} {
		wantEffects(t, b.policyEffects(text, dryRun), "breaks service test/api...the egress rule 10.20.0.7",
			"breaks service test/api...the external peer pay", "breaks service test/api: its next deployment is refused")
	}
	wantEffects(t, b.policyEffects(text, true))
	wantWarnings(t, "under the policy", b.showAPI().GetWarnings(), "exceeds", "refuses calls to the external peer pay")
	var peers []string
	for _, p := range renderCalls(b.store.View(), Caller{}, b.store.View().Service(testAPI)) {
		peers = append(peers, strings.TrimSpace(p.GetName()+" "+p.GetState()+" "+p.GetPolicy()))
	}
	want := []string{"erp restricted cluster policy net v1", "near", "pay refused cluster policy net v1"}
	if !slices.Equal(peers, want) {
		t.Errorf("peers %q, want %q", peers, want)
	}
}

func TestPolicyNamesThePromotionsThatItHolds(t *testing.T) {
	t.Parallel()
	b := hostingBed(t)
	b.hostShop()
	b.promoteShop()
	wantEffects(t, b.policyEffects("{policy: gate, promote: {approvals: {count: 1}}}", true), "waits promotion p-shop...approval")
}

func TestPlanNamesItsEffectOnOtherPromotions(t *testing.T) {
	t.Parallel()
	b := hostingBed(t)
	b.hostShop()
	key := service.Key{Environment: "beta", Service: "shop-api"}
	for _, id := range []string{"second", "third"} {
		b.do(&state.CreateRelease{Release: service.Release{ID: id, Tenant: "shop", Image: "api:" + id, File: service.File{Service: key.Service}}})
	}
	b.do(&state.RequestPromotion{Request: promotion.Request{ID: "p-auto", Key: key, Via: promotion.ViaPipeline, Release: "second", Automatic: true}})
	plan := func(release string) []string {
		return ask(b, "PromotionService/PlanPromotion", fmt.Sprintf(`{"environment":"beta","release":%q}`, release), &pb.PlanPromotionResponse{}).GetWarnings()
	}
	wantWarnings(t, "a newer release", plan("r3"), "supersedes promotion p-auto of r2")
	wantWarnings(t, "the same release", plan("r2"))
	wantWarnings(t, "an older release", plan("r1"), "pauses automatic promotion")
}

func TestPreviewOfAnActivePromotion(t *testing.T) {
	t.Parallel()
	b := hostingBed(t)
	b.hostShop()
	key := service.Key{Environment: "beta", Service: "shop-api"}
	b.do(&state.CreateRelease{Release: service.Release{ID: "next", Tenant: "shop", Image: "api:2", File: service.File{Service: key.Service}}})
	decision := promotion.Decision{AutoRollback: true, Verify: &promotion.Verify{Repo: "link"}}
	b.do(&state.RequestPromotion{Request: promotion.Request{ID: "p-next", Key: key, Via: promotion.ViaPromote, Release: "next"}, Decision: decision})
	advance := func(to promotion.State) {
		v := b.store.View()
		p := v.Promotion("p-next")
		b.do(&state.AdvancePromotion{ID: p.ID, From: p.State, Version: p.Version, Command: string(to), To: to, Decision: &decision, Inputs: v.GateInputs(p)})
	}
	effects := func(request string) []*pb.Dependent {
		return ask(b, previewMethod, request, &pb.PreviewChangeResponse{}).GetEffects()
	}
	const cancel = `{"cancel_promotion":{"id":"p-next"}}`
	advance(promotion.Deploying)
	b.promoteShop()
	wantEffects(t, effects(cancel), "ends promotion p-next...is canceled", "proceeds promotion p-shop")
	wantEffects(t, effects(`{"block_release":{"release":"r2","reason":"corrupts"}}`), "ends promotion p-next...stops rolling out")

	b.do(&state.ReconcileService{Key: key, Version: b.store.View().Service(key).Version, Phase: service.PhaseSucceeded})
	advance(promotion.Verifying)
	before := b.store.View().Hash()
	wantEffects(t, effects(cancel), "ends promotion p-next...no verified release to roll back to", "proceeds promotion p-shop")
	if b.store.View().Hash() != before {
		t.Error("the preview has changed the state")
	}
}
