package pipeline

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

// newHostedBed has the newest log level, and its agent is a host of both environments.
func newHostedBed(t *testing.T, serviceText string) *bed {
	b := newBed(t, serviceText)
	b.must(&state.RaiseLevel{Level: state.Level})
	b.report(service.Report{Host: &service.Host{}})
	return b
}

// report delivers the agent's report as coordinator/fleet/dispatch does.
func (b *bed) report(r service.Report) {
	b.Helper()
	a := b.view().Agent("a1")
	r.Partial = true
	b.must(&state.ReportHost{Agent: a.ID, Incarnation: a.Incarnation, Report: r})
	for _, op := range b.view().Resolutions(a, &r) {
		b.must(op)
	}
}

// reportOn reports a status for the agent's only assignment of a key.
func (b *bed) reportOn(k service.Key, status service.Status) {
	b.Helper()
	list := b.view().Entry(b.view().Agent("a1"), k, false).Assignments
	if len(list) != 1 {
		b.Fatalf("%s has the assignments %+v", k, list)
	}
	b.report(service.Report{Instances: []service.InstanceReport{{ID: list[0].ID, Key: k, Status: status}}})
}

func (b *bed) plan(k service.Key, release string) *Plan {
	b.Helper()
	plan, err := b.Plan(b.Context(), Request{Key: k, Via: promotion.ViaPromote, Release: release, Actor: person("bob"), User: "bob"})
	b.check(err)
	return plan
}

func TestApprovalIsForADigest(t *testing.T) {
	b := newHostedBed(t, weakFile)
	b.policy("promote: { approvals: 1 }")
	p := b.deploy(prod, "service: api\ndeploy: { command: [serve], secrets: [db], volumes: { data: /data } }", "api:1")
	b.settle()
	b.contains(b.last(prod).Message, "waits for agent host to resolve the tag api:1")
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	b.refuses(b.Decide(canceled, b.last(prod), "eve", false, "", ""), "canceled")

	a := b.view().Entry(b.view().Agent("a1"), prod, false).Assignments[0]
	if a.Want != service.WantPrepare || a.Image != "api:1" || a.Credentials || len(a.Volumes)+len(a.Config.Secrets)+len(a.Config.Command) > 0 {
		t.Errorf("the host gets more than the image: %+v", a)
	}
	if b.view().ResolverDeployment("other", a.ID) != nil {
		t.Error("another agent may fetch the registry logins")
	}
	b.reportOn(prod, service.Status{State: service.StatePrepared, Digest: imageOf("reviewed")})
	b.must(&state.ResolveImage{Promotion: p.ID, Agent: "a1", Digest: imageOf("swapped")})
	if list := b.view().Entry(b.view().Agent("a1"), prod, false).Assignments; len(list) > 0 {
		t.Errorf("the host still resolves: %+v", list)
	}
	b.refuses(b.Decide(t.Context(), b.last(prod), "eve", false, p.Decision.Revision, ""), "review it again")
	b.check(b.approve("eve", p))
	b.settle()
	b.expect(prod, "r1", "r1 succeeded")
	if got := b.last(prod).Image; got != imageOf("reviewed") || !slices.Contains(b.audit(""), "release.resolve") {
		t.Errorf("production runs %s, with the audit entries %v", got, b.audit(""))
	}

	b.deploy(prod, weakFile, "api:missing")
	id, failed := service.InstanceID("resolve-"+b.last(prod).ID), service.Status{State: service.StateFailed, Message: "not found"}
	b.report(service.Report{Instances: []service.InstanceReport{{ID: id, Status: failed}}})
	b.expect(prod, "r1", "r1 succeeded, r2 failed")
	b.contains(b.last(prod).Message, "cannot resolve image api:missing on agent host: not found")
}

func TestTagsThatNeedNoResolution(t *testing.T) {
	b := newHostedBed(t, weakFile)
	b.policy("promote: { auto: false }")
	for _, k := range []service.Key{beta, prod} {
		if p := b.deploy(k, weakFile, "api:1"); p.State != promotion.Deploying {
			t.Errorf("%s: %s: %s", k, p.State, p.Message)
		}
	}
	b.settle()
	b.policy("promote: { approvals: 1 }")
	if p := b.deploy(prod, "service: api\ndeploy: { workflow: smoke }", ""); p.Decision.Resolve != nil {
		t.Errorf("a deployment by workflow: %s", p.Message)
	}
}

func TestUpgradeVoidsOnlyApprovalsOfTags(t *testing.T) {
	b := newBed(t, weakFile)
	b.policy("promote: { approvals: 2 }")
	tag, digest := b.deploy(prod, weakFile, "api:1"), b.deploy(prod, weakFile, imageOf("x"))
	b.settle()
	b.check(b.approve("eve", digest))
	// 0.2.0 stored no digest gate, and so accepted the approval of a tag.
	tag = b.view().Promotion(tag.ID)
	stored := b.view().Promotion(digest.ID).Decision
	stored.Revision = strings.TrimSuffix(tag.Decision.Revision, "-tag")
	b.must(&state.AdvancePromotion{ID: tag.ID, From: tag.State, Version: tag.Version, To: tag.State, Decision: &stored})
	b.must(&state.DecidePromotion{ID: tag.ID, User: "eve", Revision: stored.Revision})
	b.must(&state.RaiseLevel{Level: state.Level})
	b.settle()
	tag, digest = b.view().Promotion(tag.ID), b.view().Promotion(digest.ID)
	if len(tag.Approvals) != 0 || len(digest.Approvals) != 1 {
		t.Errorf("approvals of the tag %v, of the digest %v", tag.Approvals, digest.Approvals)
	}
	b.refuses(b.approve("eve", tag), "waits for a host of prod to resolve the tag api:1 to a digest, and none is ready")
}

func TestApproverSeesTheDifference(t *testing.T) {
	b := newHostedBed(t, plainFile)
	b.ship(nil)
	second := b.ship(files{serviceFile: strings.Replace(plainFile, "secrets: [db]", "command: [serve], env: { A: \"x\\n```\\u202e\" }", 1)})
	b.policy("promote: { approvals: 1 }")
	reply, err := b.why(t.Context(), Request{Key: prod, Via: promotion.ViaPromote, Release: "r1", Actor: person("bob")})
	b.check(err)
	for _, want := range []string{
		"- image: " + imageOf(second) + "\n+ image: ", "- command: serve\n", "+ secrets.db: db (version 1)\n", "- env.A: \"x\\n```\\u202e\"\n",
		"Commits that are removed:\n\n- " + second[:12],
	} {
		b.contains(reply.Markdown, want)
	}
	planned := b.plan(prod, "r1").Diff(b.view())
	b.check(b.approve("eve", b.ask("bob", Request{Key: prod, Via: promotion.ViaPromote, Release: "r1"})))
	b.settle()
	if after := Diff(b.view(), b.last(prod)); len(after) != len(planned) || *after[0].From != "r2" || *after[0].To != "r1" {
		t.Errorf("%d settings were planned, and %d changed", len(planned), len(after))
	}
}

func TestVerifiedNeedsAHealthyInstance(t *testing.T) {
	b := newHostedBed(t, plainFile+"environments: { beta: { replicas: 0 } }\n")
	b.ship(nil)
	b.expect(beta, "r1", "r1 succeeded")
	b.expect(prod, "nothing", "")
	b.contains(b.plan(prod, "r1").Verdict.Summary(), "no instance of the release has been healthy")
	scaled := []service.Instance{{ID: "i", Deployment: 1, Agent: "a1", Want: service.WantRun}}
	b.must(&state.ReconcileService{Key: beta, Version: b.view().Service(beta).Version, Instances: scaled})
	b.reportOn(beta, service.Status{State: service.StateStarting})
	b.settle()
	b.expect(prod, "nothing", "")
	b.reportOn(beta, service.Status{State: service.StateHealthy})
	b.settle()
	b.expect(prod, "r1", "r1 succeeded")
}

func TestSoakCountsOnlyHealthyTime(t *testing.T) {
	b := newHostedBed(t, plainFile)
	b.policy("promote: { auto: false, soak: 1h }")
	b.ship(nil)
	for _, step := range []struct {
		status service.Status
		lasts  time.Duration
		want   string
	}{
		{service.Status{State: service.StateHealthy}, 40 * time.Minute, "soaking in beta"},
		{service.Status{State: service.StateUnhealthy}, 5 * time.Hour, "paused"},
		{service.Status{State: service.StateHealthy}, 10 * time.Minute, "soaking in beta"},
		{service.Status{State: service.StateHealthy}, 11 * time.Minute, "all conditions are met"},
		{service.Status{State: service.StateRestarting, Restarts: 1}, 5 * time.Hour, "paused: no instance is healthy (restarted by a crash)"},
		{service.Status{State: service.StateHealthy, Restarts: 1}, 59 * time.Minute, "soaking in beta"},
		{service.Status{State: service.StateHealthy, Restarts: 2}, 59 * time.Minute, "soaking in beta"},
		{service.Status{State: service.StateUnhealthy, Restarts: 2}, 5 * time.Hour, "paused"},
	} {
		b.reportOn(beta, step.status)
		b.now = b.now.Add(step.lasts)
		b.contains(b.plan(prod, "r1").Verdict.Summary(), step.want)
	}
	b.ship(nil)
	b.contains(b.plan(prod, "r1").Verdict.Summary(), "replaced in beta after 59m")
	b.now = b.now.Add(time.Hour)
	b.ask("bob", Request{Key: beta, Via: promotion.ViaRollback})
	b.settle()
	b.contains(b.plan(prod, "r1").Verdict.Summary(), "soaking in beta")
	b.now = b.now.Add(2 * time.Minute)
	b.contains(b.plan(prod, "r1").Verdict.Summary(), "all conditions are met")
}

func TestCanceledVerificationRollsBack(t *testing.T) {
	cancel := func(b *bed) error { return b.Cancel(b.Context(), b.last(prod), person("bob"), ci.RoleMember, "") }
	for name, stop := range map[string]func(*bed) error{
		"promotion": cancel,
		"run":       func(b *bed) error { return b.do(&state.CancelRun{Run: b.last(prod).VerifyRun.ID}) },
		"step":      func(b *bed) error { return b.do(&state.CancelStep{Run: b.last(prod).VerifyRun.ID, Step: "load"}) },
		"skip": func(b *bed) error {
			return b.do(&state.SkipStep{Run: b.last(prod).VerifyRun.ID, Step: "load", Note: "slow"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newHostedBed(t, plainFile)
			b.policy("promote: { from: [beta] }")
			b.ship(nil)
			b.push(files{".slipway/checks.yaml": "name: smoke\ndefaults: { image: 'go:1' }\n" +
				"steps: [{ id: probe, run: make }, { id: load, run: make, soft_fail: true }]"})
			b.reach(prod, promotion.Verifying)
			b.check(stop(b))
			b.reach(prod, promotion.RollingBack)
			b.refuses(cancel(b), "needs the role admin")
			b.settle()
			b.expect(prod, "r1", "r1 succeeded, r2 rolled_back")
		})
	}
	t.Run("between rollout and verification", func(t *testing.T) {
		b := newHostedBed(t, plainFile)
		b.ship(nil)
		b.push(nil)
		b.reach(prod, promotion.Deploying)
		b.rollOut()
		b.check(cancel(b))
		b.settle()
		b.expect(prod, "r1", "r1 succeeded, r2 rolled_back")
		b.contains(b.last(prod).Message, "canceled by bob")
	})
	t.Run("during the rollout", func(t *testing.T) {
		b := newHostedBed(t, plainFile)
		b.ship(nil)
		b.push(nil)
		b.reach(prod, promotion.Deploying)
		b.check(cancel(b))
		b.check(cancel(b))
		b.expect(prod, "r1", "r1 succeeded, r2 canceled")
	})
}

func TestBlockCoversTheTenantAndNeedsItsRole(t *testing.T) {
	b := newHostedBed(t, weakFile)
	release := b.deploy(beta, weakFile, imageOf("x")).Release
	b.settle()
	b.check(b.do(&state.BlockRelease{Release: release, Reason: "first", Role: ci.RoleMember}))
	b.check(b.do(&state.BlockRelease{Release: release, Reason: "vulnerable", Role: ci.RoleAdmin}))
	b.check(b.do(&state.BlockRelease{Release: release, Reason: "last", Role: ci.RoleMember}))
	other := service.Key{Environment: "prod", Service: "copy"}
	p := b.deploy(other, "service: copy\ndeploy: { port: 80 }", strings.Replace(imageOf("x"), "/api", "/mirror", 1))
	b.contains(string(p.State)+": "+p.Message, "refused: the release is blocked: vulnerable")
	for _, id := range []string{release, p.Release} {
		b.refuses(b.do(&state.BlockRelease{Release: id, Unblock: true, Role: ci.RoleMember}), "needs the role admin")
	}
	b.check(b.do(&state.BlockRelease{Release: release, Unblock: true, Role: ci.RoleAdmin}))
	if block := b.view().BlockOf(b.view().Release(p.Release)); block != nil {
		t.Errorf("still blocked: %+v", block)
	}

	// A block without a role has that of its author.
	b.check(b.do(&state.BlockRelease{Release: release, Reason: "old"}))
	b.check(b.view().CheckUnblock(b.view().Release(release), ci.RoleMember, b.now))
	b.must(&state.SetRoleBinding{Binding: ci.RoleBinding{Tenant: "shop", User: "bob", Role: ci.RoleAdmin}})
	b.refuses(b.view().CheckUnblock(b.view().Release(release), ci.RoleMember, b.now), "needs the role admin")
}

func TestPolicyCoversOperations(t *testing.T) {
	b := newHostedBed(t, plainFile)
	b.ship(nil)
	const freeze = "windows: [{ deny: { from: 2030-01-01, to: 2030-01-08, reason: freeze } }]"
	try := func(k service.Key, op policy.Operation) error { return b.CheckOperation(t.Context(), k, op, "bob") }
	b.policy("promote: { approvals: 1, " + freeze + " }")
	b.check(try(prod, policy.OperationScale))
	b.policy("promote: { covers: [scale], " + freeze + " }")
	b.refuses(try(prod, policy.OperationScale), "freeze")
	b.check(try(prod, policy.OperationRestart))
	b.check(try(beta, policy.OperationScale))
	b.now = b.now.AddDate(0, 0, 3)
	b.check(try(prod, policy.OperationScale))
	b.policy("promote: { covers: [scale, restart], approvals: 1 }")
	b.refuses(try(prod, policy.OperationRestart), "slipway promote prod --service api --release r1")
	_, problems := spec.ParsePolicy([]byte("policy: p\npromote: { covers: [exec] }"), "policy.yaml", nil)
	b.refuses(problems.Err(), "policy.yaml:2:21")
}

func TestReleaseWithoutInstancesFollowsItsPipeline(t *testing.T) {
	const file = "service: api\nrelease: { workflow: build, image: api }\ndeploy: { replicas: 0 }\npipeline: [beta, prod]"
	b := currentBed(t, file)
	b.ship(nil)
	b.expect(prod, "r1", "r1 succeeded")
	b.policy("promote: { from: [beta] }")
	b.ship(nil)
	b.contains(b.last(prod).Message, "no instance of the release has been healthy")
}
