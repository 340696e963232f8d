package pipeline

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/gatetest"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

func failForge(err error, methods ...string) func(*teamBed) {
	return func(b *teamBed) {
		b.forge.Fail(func(method string) error {
			if len(methods) == 0 || slices.Contains(methods, method) {
				return err
			}
			return nil
		})
	}
}

func applyOps(ops ...state.Op) func(*teamBed) {
	return func(b *teamBed) {
		for _, op := range ops {
			b.must(op)
		}
	}
}

// removals take away one input each. The other inputs of gates are rows that exist for as long as the promotion does.
var removals = map[string]func(*teamBed){
	"cache":         func(*teamBed) {},
	"link":          applyOps(&state.UnlinkRepo{ID: "web"}, &state.UnlinkRepo{ID: link}),
	"other link":    applyOps(&state.UnlinkRepo{ID: "stock"}),
	"merges":        applyOps(&state.SetRepoError{ID: "web", Merges: true, Text: "denied"}),
	"user":          applyOps(&state.RemoveUser{User: "eve"}),
	"forge":         failForge(forge.ErrUnavailable),
	"access":        failForge(forge.ErrDenied),
	"repository":    failForge(forge.ErrNotFound),
	"commits":       failForge(forge.ErrDenied, "Log"),
	"changed paths": failForge(forge.ErrDenied, "Changes"),
	"files":         failForge(forge.ErrDenied, "ReadFile"),
	"pull request":  failForge(forge.ErrDenied, "PullRequest"),
	"its paths":     failForge(forge.ErrDenied, "PullRequestChanges"),
}

var historyInputs = []string{"link", "forge", "access", "repository", "commits", "changed paths"}

// gateCase is a promotion with one gate. If needs is empty, the gate is closed and no removal may open it.
// Otherwise the gate is open, and each of those removals must close it.
type gateCase struct {
	name    string
	gate    policy.Gate
	arrange func(*teamBed) *promotion.Promotion
	needs   []string
	// closes is the gate that holds the promotion, if this one only brings in those of another service.
	closes policy.Gate
}

// underRules returns the pipeline's promotion of a new release of web, which waits for a user.
func underRules(rules string) func(*teamBed) *promotion.Promotion {
	return func(b *teamBed) *promotion.Promotion {
		b.policy("promote: {auto: false, " + rules + "}")
		b.releasePush("web", files{"web/page": "new"})
		return b.last(webProd)
	}
}

func approvedBy(user string) func(*teamBed) *promotion.Promotion {
	return func(b *teamBed) *promotion.Promotion {
		p := underRules("approvals: 1")(b)
		b.must(&state.DecidePromotion{ID: p.ID, User: user, Revision: p.Decision.Revision})
		return p
	}
}

var gateCases = []gateCase{
	{name: "off", gate: policy.GateManual, arrange: underRules("")},
	{name: "not verified", gate: policy.GateUpstream, arrange: underRules("from: qa")},
	{name: "running", gate: policy.GateSoak, arrange: underRules("soak: 24h")},
	{name: "outside", gate: policy.GateWindow, arrange: underRules("windows: [{allow: {days: sun}}]")},
	{name: "inside", gate: policy.GateFreeze, arrange: underRules("windows: [{deny: {days: mon}}]")},
	{name: "by an author", gate: policy.GateApprovals, arrange: approvedBy("ann")},
	{name: "by another user", gate: policy.GateApprovals, arrange: approvedBy("eve"), needs: append([]string{"user"}, historyInputs...)},
	{name: "an author", gate: policy.GateDeny, arrange: underRules(`deny: [{when: '"ann" in release.authors', reason: r}]`)},
	{name: "no such file", gate: policy.GateDeny, arrange: underRules(`deny: [{when: '"x" in release.files', reason: r}]`), needs: historyInputs},
	{name: "default branch", gate: policy.GateProvenance, arrange: underRules("provenance: {ref: default-branch}"), needs: []string{"link"}},
	{name: "former source", gate: policy.GateProvenance, arrange: func(b *teamBed) *promotion.Promotion {
		p := underRules("provenance: {ref: protected}")(b)
		b.must(&state.BindService{Service: "web", Repo: "stock"})
		return p
	}},
	{name: "blocked", gate: policy.GateBlocked, arrange: func(b *teamBed) *promotion.Promotion {
		p := underRules("")(b)
		b.check(b.propose(b.Context(), person("eve"), &state.BlockRelease{Release: p.Release, Reason: "bad"}))
		return p
	}},
	{name: "after a rollback", gate: policy.GateHold, arrange: func(b *teamBed) *promotion.Promotion {
		b.releasePush("web", files{"web/page": "bad"})
		b.ask("eve", Request{Key: webProd, Via: promotion.ViaRollback})
		b.settle()
		return underRules("")(b)
	}},
	{name: "old code", gate: policy.GateHistory, arrange: func(b *teamBed) *promotion.Promotion {
		old := b.bed.ship(nil)
		b.bed.ship(nil)
		b.startAt("build", tagRef, old)
		b.bed.settle()
		return b.last(beta)
	}},
	{name: "a new name", gate: policy.GateRename, arrange: func(b *teamBed) *promotion.Promotion {
		b.bed.ship(nil)
		b.bed.ship(files{serviceFile: strings.Replace(plainFile, "service: api", "service: shop", 1)})
		return b.promote(service.ParseKey("beta/shop"), "r1")
	}},
	{name: "a renamed volume", gate: policy.GateData, arrange: func(b *teamBed) *promotion.Promotion {
		b.bed.ship(files{serviceFile: fileWithData("data", "")})
		b.bed.ship(files{serviceFile: fileWithData("orders", "")})
		return b.last(beta)
	}},
	{name: "a tag", gate: policy.GateDigest, arrange: func(b *teamBed) *promotion.Promotion {
		b.policy("promote: {approvals: 1}")
		return b.deploy(service.ParseKey("prod/tool"), "service: tool\ndeploy: {port: 80}\n", "registry.test/tool:1")
	}},
	{name: "never verified", gate: policy.GateRollback, arrange: func(b *teamBed) *promotion.Promotion {
		k := service.ParseKey("prod/tool")
		for _, version := range []string{"1", "2"} {
			b.deploy(k, "service: tool\ndeploy: {port: 80}\nverify: smoke\n", imageOf(version))
			b.rollOut()
			_, err := b.advance(b.Context(), k)
			b.check(err)
		}
		b.policy("promote: {auto: false}")
		return b.ask("eve", Request{Key: k, Via: promotion.ViaRollback, Restores: 1})
	}},
	{name: "no second person", gate: policy.GateBreakGlass, arrange: func(b *teamBed) *promotion.Promotion {
		underRules("")(b)
		b.policy("promote: {approvals: 2}\nbreak_glass: {users: [eve, bob], second_person: true}")
		return b.ask("eve", Request{Key: webProd, Via: promotion.ViaPromote, BreakGlass: true, Note: "outage"})
	}},
	{name: "overdue", gate: policy.GateBreakGlassReview, arrange: func(b *teamBed) *promotion.Promotion {
		underRules("")(b)
		b.policy("promote: {approvals: 2}\nbreak_glass: {users: eve}")
		b.ask("eve", Request{Key: webProd, Via: promotion.ViaPromote, BreakGlass: true, Note: "outage"})
		b.settle()
		b.now = b.now.Add(10 * 24 * time.Hour)
		b.releasePush("web", files{"web/page": "newer"})
		return b.last(webProd)
	}},
	{name: "free text", gate: policy.GateSecrets, arrange: func(b *teamBed) *promotion.Promotion {
		b.setSecret(ci.SecretValue, "db", true)
		b.start("build", "main", b.commit("main", files{".slipway/build.yaml": buildWithParam}), byHand)
		b.bed.settle()
		return b.last(beta)
	}},
	{name: "a guarded peer", gate: policy.GateCallers, closes: policy.GateApprovals, arrange: func(b *teamBed) *promotion.Promotion {
		b.policy("promote: {covers: [callers]}")
		b.releasePush("stock", files{"stock/" + serviceFile: teamFile("stock") + "environments: {prod: {approvals: {count: 1}}}\n"})
		return b.deploy(service.ParseKey("prod/tool"), "service: tool\npeers: [stock]\ndeploy: {port: 80}\n", imageOf("1"))
	}},
	{name: "not deployed", gate: policy.GateDependency, arrange: func(b *teamBed) *promotion.Promotion {
		b.merge(b.open("stock"))
		b.release("web", b.merge(b.open("web", 1)))
		return b.last(webBeta)
	}},
	{
		name: "deployed", gate: policy.GateDependency,
		needs: append([]string{"other link", "merges", "files", "pull request", "its paths"}, historyInputs...),
		arrange: func(b *teamBed) *promotion.Promotion {
			b.release("stock", b.merge(b.open("stock")))
			b.merge(b.open("web", 1))
			return underRules("")(b)
		},
	},
}

func TestGatesStayClosedWithoutTheirInputs(t *testing.T) {
	t.Parallel()
	declared, _ := gatetest.Declared(t)
	for _, gate := range declared {
		if !slices.ContainsFunc(gateCases, func(c gateCase) bool { return c.gate == gate }) {
			t.Errorf("gate %s has no entry in gateCases", gate)
		}
	}
	for _, c := range gateCases {
		inputs := c.needs
		if inputs == nil {
			inputs = slices.Sorted(maps.Keys(removals))
		}
		for _, input := range inputs {
			t.Run(string(c.gate)+"/"+c.name+"/without "+input, func(t *testing.T) { c.run(t, removals[input]) })
		}
	}
}

func (c gateCase) run(t *testing.T, remove func(*teamBed)) {
	b := newTeamBed(t)
	id := c.arrange(b).ID
	verdict := func() policy.Verdict {
		e, err := b.Evaluate(t.Context(), b.view().Promotion(id))
		b.check(err)
		return e.Verdict
	}
	startsOpen := c.needs != nil || c.closes != ""
	if !slices.ContainsFunc(verdict().Conditions, func(got policy.Condition) bool { return got.Gate == c.gate && got.Met == startsOpen }) {
		t.Fatalf("the case starts with %+v", verdict().Conditions)
	}
	remove(b)
	b.elect()
	gatetest.WantClosed(t, verdict(), cmp.Or(c.closes, c.gate), "")
}

func TestUnreadableAuthorsAreWaivedOnlyForTheTenantsRules(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		policy string
		ships  bool
	}{
		"the service file": {"promote: {}", true},
		"a cluster policy": {"promote: {approvals: 1}", false},
	} {
		t.Run(name, func(t *testing.T) {
			b := currentBed(t, guardedFile)
			b.policy(tt.policy)
			b.ship(nil)
			b.must(&state.UnlinkRepo{ID: link})
			b.check(b.approve("eve", b.last(prod)))
			b.expect(prod, "nothing", "r1 waiting")
			p := b.ask("bob", Request{Key: prod, Via: promotion.ViaPromote, WaiveUnreadable: true, Note: "archived"})
			if p.State.Active() != tt.ships {
				t.Errorf("the promotion is %s: %s", p.State, p.Message)
			}
		})
	}
}

func TestUnreadableServiceFileRefusesTheFirstDeployment(t *testing.T) {
	t.Parallel()
	b := currentBed(t, guardedFile)
	b.must(&state.AdvanceRepo{ID: link, Heads: []ci.Head{{Repo: link, Ref: "refs/heads/main", Commit: b.commit("main", nil)}}})
	b.forge.Fail(func(string) error { return forge.ErrDenied })
	release := b.deploy(beta, "service: api\ndeploy: {port: 80}\n", imageOf("1")).Release
	_, err := b.Request(t.Context(), Request{Key: prod, Via: promotion.ViaDeploy, Release: release, Actor: person("bob")})
	b.refuses(err, "has approval rules for service api")
}

func TestApprovalOfARemovedUserSaysWhyItDoesNotCount(t *testing.T) {
	t.Parallel()
	b := newTeamBed(t)
	id := approvedBy("eve")(b).ID
	b.must(&state.RemoveUser{User: "eve"})
	p := b.view().Promotion(id)
	b.contains(NotCounted(b.view(), p.Tenant, p.Decision.Revision, p.Approvals[0], b.now), "eve is no longer a member")
}

// cutLog is a forge that reports each log as incomplete.
type cutLog struct{ forge.Forge }

func (f cutLog) Log(ctx context.Context, repo, base, head string) (forge.Log, error) {
	log, err := f.Forge.Log(ctx, repo, base, head)
	log.Incomplete = true
	return log, err
}

func (b *bed) cutLogs() {
	b.cfg.Client = func(context.Context, *ci.Repo) (forge.Forge, error) { return cutLog{b.forge}, nil }
}

func TestUnlistedAuthorsNeedAnotherApproval(t *testing.T) {
	t.Parallel()
	approve := func(b *bed) { b.check(b.approve("bob", b.last(prod))) }
	waive := func(b *bed) {
		b.ask("bob", Request{Key: prod, Via: promotion.ViaPromote, WaiveUnreadable: true, Note: "rewritten"})
	}
	for name, tt := range map[string]struct {
		policy string
		act    func(*bed)
		ships  bool
	}{
		"approved under the service file": {"promote: {}", approve, true},
		"approved under a cluster policy": {"promote: {approvals: 1}", approve, true},
		"waived under the service file":   {"promote: {}", waive, true},
		"waived under a cluster policy":   {"promote: {approvals: 1}", waive, false},
	} {
		t.Run(name, func(t *testing.T) {
			b := currentBed(t, guardedFile)
			b.cutLogs()
			b.policy(tt.policy)
			b.ship(nil)
			b.check(b.approve("eve", b.last(prod)))
			b.settle()
			b.expect(prod, "nothing", "r1 waiting")
			gatetest.WantClosed(t, b.last(prod).Decision.Verdict, policy.GateApprovals, "lists only some commits")
			tt.act(b)
			b.settle()
			shipped := serving(b.view(), prod) != nil
			if shipped != tt.ships {
				t.Errorf("the promotion is %s: %s", b.last(prod).State, b.last(prod).Message)
			}
		})
	}
}

func TestBlockStepStaysClosedWithoutItsAuthors(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		remove func(*bed)
		remedy string
	}{
		"denied":     {func(b *bed) { b.forge.Fail(func(string) error { return forge.ErrDenied }) }, "a tenant admin can restore"},
		"unlinked":   {func(b *bed) { b.must(&state.UnlinkRepo{ID: link}) }, "a tenant admin can link"},
		"incomplete": {(*bed).cutLogs, "the author can squash"},
	} {
		t.Run(name, func(t *testing.T) {
			b := currentBed(t, plainFile)
			id := b.start("build", "main", b.commit("main", nil))
			tt.remove(b)
			_, err := b.RunContributors(t.Context(), b.view().Run(id), "ok")
			b.refuses(err, tt.remedy)
		})
	}
}
