package pipeline

import (
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const weakFile = "service: api\ndeploy: { port: 80 }"

func TestReleaseMovesThroughThePipeline(t *testing.T) {
	b := newBed(t, guardedFile)
	b.must(&state.RaiseLevel{Level: state.Level})
	commit := b.ship(nil)
	b.expect(beta, "r1", "r1 succeeded")
	b.expect(prod, "nothing", "r1 waiting")
	b.refuses(b.approve("ann", b.last(prod)), "ann is an author")
	b.check(b.approve("bob", b.last(prod)))
	b.settle()
	b.expect(prod, "r1", "r1 succeeded")
	for k, depth := range map[service.Key]string{beta: "full", prod: "quick"} {
		p := b.last(k)
		r := b.view().Run(p.VerifyRun.ID)
		if p.Image != imageOf(commit) || r.Params["depth"] != depth || r.Trust != ci.TrustProtected || r.Source.SHA != commit ||
			*r.Target != (ci.Target{Service: "api", Environment: k.Environment, Deployment: 1, Granted: true}) {
			t.Errorf("%s: image %s, verified by %+v", k, p.Image, r)
		}
		b.refuses(b.do(&state.RetryRun{Run: r.ID, Mode: state.RetryFrom, From: "probe"}), "cannot run again")
	}
	const rollout = "policy.allow deployment.start deployment.succeed deployment.verify promotion.succeed"
	if got, want := strings.Join(b.audit(commit), " "), "release.create promotion.request "+rollout+" promotion.request policy.wait promotion.approve "+rollout; got != want {
		t.Errorf("audit: %s\nwant:  %s", got, want)
	}
}

func TestPlanListsGatesAndCommits(t *testing.T) {
	b := newBed(t, plainFile)
	b.ship(nil)
	b.policy("promote: { auto: false, soak: 1h, deny: [{ when: 'any(release.files, hasPrefix(#, \"migrations/\"))', reason: no migrations }] }")
	second, third := b.commit("main", files{"migrations/1.sql": "x"}), b.ship(nil)
	before := len(b.log)
	plan, err := b.Plan(t.Context(), Request{Key: prod, Via: promotion.ViaPromote, Actor: person("bob"), User: "bob"})
	b.check(err)
	if c := plan.Changes; len(b.log) != before || c.From != "r1" || len(c.Commits) != 2 || c.Commits[0].SHA != third || c.Commits[1].SHA != second || len(plan.Verdict.Unmet()) != 2 {
		t.Fatalf("plan: %+v", plan.Decision)
	}
	b.contains(plan.Verdict.Summary(), "soaking in beta")
	b.contains(b.ask("bob", Request{Key: prod, Via: promotion.ViaPromote}).Message, "no migrations")
	b.policy("promote: { auto: false, soak: 1h }")
	b.ask("bob", Request{Key: prod, Via: promotion.ViaPromote})
	b.settle()
	b.expect(prod, "r1", "r1 succeeded, r2 refused, r2 waiting")
	again, err := b.advance(t.Context(), prod)
	b.check(err)
	b.now = again
	b.settle()
	b.expect(prod, "r2", "r1 succeeded, r2 refused, r2 succeeded")
}

func TestFailedVerificationRollsBackAndHolds(t *testing.T) {
	b := newBed(t, plainFile)
	b.ship(nil)
	b.badTests[b.push(nil)] = true
	b.reach(beta, promotion.RollingBack)
	_, err := b.Request(t.Context(), Request{Key: beta, Via: promotion.ViaRollback, Actor: person("bob")})
	b.refuses(err, "already rolling back")
	b.now = b.now.Add(time.Minute)
	b.settle()
	b.contains(b.last(beta).Message, "step probe failed")
	b.ship(nil)
	b.expect(beta, "r1", "r1 succeeded, r2 rolled_back, r3 waiting")
	b.expect(prod, "r1", "r1 succeeded")
	b.contains(b.ask("bob", Request{Key: prod, Via: promotion.ViaPromote, Release: "r2"}).Message, "not verified in beta")
	b.ask("bob", Request{Key: beta, Via: promotion.ViaPromote})
	b.settle()
	b.ship(nil)
	b.expect(beta, "r4", "r1 succeeded, r2 rolled_back, r3 succeeded, r4 succeeded")

	b.now = b.now.AddDate(0, 0, 8)
	total, periods := Metrics(b.view(), "api", []string{"beta"}, b.now, 10, 7)
	if total.Deployments != 3 || total.Changes != 4 || total.Failures != 1 || len(total.LeadTimes) != 4 || int(*Median(total.Recoveries)) != 60 {
		t.Errorf("metrics: %+v", total)
	}
	if len(periods) != 2 || periods[0].Days != 3 || periods[0].Deployments != 3 || periods[1].Deployments != 0 {
		t.Errorf("periods: %+v", periods)
	}
}

func TestFailedRolloutsAndRollbacks(t *testing.T) {
	b := newBed(t, plainFile)
	first := b.ship(nil)
	b.badImages[b.push(nil)] = true
	b.settle()
	b.contains(b.last(beta).Message, "the health check failed")
	b.badImages[first], b.badTests[b.push(nil)] = true, true
	b.settle()
	b.expect(beta, "r3", "r1 succeeded, r2 failed, r3 rollback_failed")
	b.expect(prod, "r1", "r1 succeeded")
}

func TestSkippedVerificationDoesNotCount(t *testing.T) {
	for name, workflow := range map[string]string{
		"by a user":    "[{ id: probe, run: x }, { id: load, run: x }]",
		"by the file":  "[{ id: probe, run: x, skip: flaky }, { id: load, run: x }]",
		"by condition": "[{ id: probe, run: x, if: 'false' }]",
		"invalid file": "[{ id: probe, rn: x }]",
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t, plainFile)
			b.push(files{".slipway/checks.yaml": "name: smoke\ndefaults: { image: 'go:1' }\nsteps: " + workflow})
			if name == "by a user" {
				b.check(b.do(&state.SkipStep{Run: b.reach(beta, promotion.Verifying).VerifyRun.ID, Step: "probe", Note: "slow"}))
			}
			b.settle()
			b.expect(beta, "r1", "r1 failed")
			b.expect(prod, "nothing", "")
		})
	}
}

func TestApprovalsAreBound(t *testing.T) {
	for name, change := range map[string]func(*bed){
		"secret": (*bed).rotateSecret,
		"policy": func(b *bed) { b.policy("description: edited\npromote: { approvals: { count: 2 } }") },
		"role": func(b *bed) {
			b.must(&state.SetRoleBinding{Binding: ci.RoleBinding{Tenant: "shop", User: "bob", Role: ci.RoleViewer}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t, plainFile)
			b.policy("promote: { approvals: { count: 2 } }")
			b.ship(nil)
			seen := b.last(prod)
			b.check(b.approve("bob", seen))
			b.check(b.approve("bob", seen))
			change(b)
			if name != "role" {
				b.refuses(b.Decide(t.Context(), b.last(prod), "eve", false, seen.Decision.Revision, ""), "has changed since you saw")
			}
			b.check(b.approve("eve", seen))
			b.settle()
			b.contains(b.last(prod).Message, "1 of 2 approvals (eve)")
			b.check(b.Decide(t.Context(), b.last(prod), "eve", true, "", "not today"))
			b.settle()
			b.expect(prod, "nothing", "r1 rejected")
		})
	}
}

func TestUnreadableHistoryKeepsApprovalsClosed(t *testing.T) {
	b := newBed(t, guardedFile)
	b.ship(nil)
	b.elect()
	b.forge.Fail(func(string) error { return forge.ErrUnavailable })
	b.check(b.approve("ann", b.last(prod)))
	b.contains(b.last(prod).Message, "authors cannot be read")
	b.forge.Fail(nil)
	b.elect()
	b.settle()
	b.contains(b.last(prod).Message, "ann is an author")
}

func TestServiceFileCannotWeakenGates(t *testing.T) {
	b := newBed(t, guardedFile)
	commit := b.ship(nil)
	b.contains(b.deploy(prod, weakFile, imageOf("x")).Message, "not verified in beta")
	b.deploy(beta, weakFile, imageOf("x"))
	b.settle()
	if r := b.view().Run(b.last(beta).VerifyRun.ID); r == nil || r.Source.SHA != commit || r.Trust != ci.TrustMember {
		t.Fatalf("the protected branch's workflow must verify it, without its trust: %+v", r)
	}
	manual := b.deploy(prod, weakFile, imageOf("x"))
	b.refuses(b.approve("bob", manual), "would not count")
	b.check(b.approve("eve", b.view().Promotions(prod)[0]))
	b.settle()
	b.expect(prod, "r1", "r1 succeeded, r2 refused, r2 waiting")

	// Removing the rule on the protected branch needs its approval once more.
	b.check(b.do(&state.CancelPromotion{ID: manual.ID}))
	b.ship(files{serviceFile: plainFile})
	b.contains(b.last(prod).Message, "0 of 1 approvals")
	b.check(b.approve("eve", b.last(prod)))
	b.ship(nil)
	b.expect(prod, "r4", "r1 succeeded, r2 refused, r2 canceled, r3 succeeded, r4 succeeded")
}

func TestDeployAndRollbackWithoutGates(t *testing.T) {
	b := newBed(t, plainFile)
	if p := b.deploy(prod, plainFile, "api:1"); p.State != promotion.Deploying {
		t.Fatalf("the deployment did not start with its request: %+v", p)
	}
	if p := b.deploy(prod, plainFile, "api:2"); p.State != promotion.Queued {
		t.Fatalf("the second deployment is %s", p.State)
	}
	b.settle()
	b.contains(b.last(prod).Message, "not verified: no linked repository")
	b.deploy(prod, plainFile, "api:3")
	b.ask("bob", Request{Key: prod, Via: promotion.ViaRollback})
	b.settle()
	b.expect(prod, "r2", "r1 succeeded, r2 succeeded, r3 canceled, r2 succeeded")
	b.ask("bob", Request{Key: prod, Via: promotion.ViaRollback})
	b.settle()
	b.expect(prod, "r1", "r1 succeeded, r2 succeeded, r3 canceled, r2 succeeded, r1 succeeded")
	_, err := b.Request(t.Context(), Request{Key: prod, Via: promotion.ViaRollback, Actor: person("bob")})
	b.refuses(err, "no earlier good deployment")
}

func TestRollbackPassesThePolicy(t *testing.T) {
	b := newBed(t, plainFile)
	b.ship(nil)
	b.ship(nil)
	b.policy("promote: { approvals: { count: 1 } }")
	b.ask("bob", Request{Key: prod, Via: promotion.ViaRollback})
	b.settle()
	b.expect(prod, "r2", "r1 succeeded, r2 succeeded, r1 waiting")
	b.policy("promote: { approvals: { count: 1 }, rollback: { skip: [approvals] } }")
	b.settle()
	b.expect(prod, "r1", "r1 succeeded, r2 succeeded, r1 succeeded")
	b.contains(b.ask("bob", Request{Key: prod, Via: promotion.ViaRollback, Restores: 2}).Message, "never verified in prod")
}

func TestBlockedRelease(t *testing.T) {
	b := newBed(t, plainFile)
	b.ship(nil)
	commit := b.push(nil)
	bad := b.reach(prod, promotion.Deploying)
	b.refuses(b.do(&state.BlockRelease{Release: bad.Release}), "without a reason")
	b.check(b.do(&state.BlockRelease{Release: bad.Release, Reason: "corrupts data"}))
	b.lead()
	b.contains(b.deploy(prod, weakFile, imageOf(commit)).Message, "corrupts data")
	b.expect(prod, "r1", "r1 succeeded, r2 canceled, r3 refused")
	b.badTests[b.push(nil)] = true
	b.settle()
	b.expect(beta, "r1", "r1 succeeded, r2 succeeded, r4 rolled_back")
	b.check(b.do(&state.BlockRelease{Release: bad.Release, Unblock: true}))
	b.ask("bob", Request{Key: prod, Via: promotion.ViaPromote})
	b.settle()
	b.expect(prod, "r2", "r1 succeeded, r2 canceled, r3 refused, r2 succeeded")
}

func TestBreakGlass(t *testing.T) {
	b := newBed(t, plainFile)
	b.policy("promote: { windows: [{ deny: { from: 2030-01-01, to: 2030-01-08, reason: freeze } }] }\nbreak_glass: { users: [bob, eve], second_person: true, review_within: 24h }")
	b.ship(nil)
	emergency := Request{Key: prod, Via: promotion.ViaPromote, BreakGlass: true}
	_, err := b.Request(t.Context(), emergency)
	b.refuses(err, "needs a reason")
	emergency.Note = "checkout is down"
	b.contains(b.ask("ann", emergency).Message, "may not use break-glass")
	p := b.ask("bob", emergency)
	b.refuses(b.approve("bob", p), "requested the promotion")
	b.check(b.approve("eve", p))
	b.settle()
	b.now = b.now.AddDate(0, 0, 3)
	b.ship(nil)
	b.expect(prod, "r1", "r1 refused, r1 succeeded, r2 waiting")
	b.contains(b.last(prod).Message, "is overdue")
	b.refuses(b.do(&state.ReviewPromotion{ID: p.ID, User: "bob"}), "another administrator")
	b.check(b.do(&state.ReviewPromotion{ID: p.ID, User: "eve"}))
	b.settle()
	b.expect(prod, "r2", "r1 refused, r1 succeeded, r2 succeeded")
}

func TestWhichRunsBecomeReleases(t *testing.T) {
	b := newBed(t, plainFile)
	b.start("build", "topic", b.commit("topic", nil))
	b.start("smoke", "main", b.commit("main", nil))
	b.start("build", "main", b.commit("main", nil), func(r *submit.Request) { r.Skip = []string{"test"} })
	b.settle()
	b.contains(b.view().Builds()[0].Error, "a user skipped step test")
	b.ship(files{serviceFile: "service: api\ndeploy: { prot: 80 }"})
	if builds := b.view().Builds(); len(builds) != 1 || len(b.view().Releases("api")) != 0 {
		t.Fatalf("builds %v, releases %v", builds, b.view().Releases("api"))
	}
	b.contains(b.view().Builds()[0].Error, "service.yaml:2:")

	older := b.start("build", "main", b.commit("main", files{serviceFile: plainFile}))
	b.check(b.do(&state.CancelRun{Run: older}))
	b.ship(nil)
	b.check(b.do(&state.RetryRun{Run: older, Mode: state.RetryFrom, From: "test"}))
	b.settle()
	b.expect(prod, "r1", "r1 succeeded")
	if len(b.view().Releases("api")) != 2 || len(b.view().Builds()) != 0 {
		t.Errorf("releases %v, builds %v", b.view().Releases("api"), b.view().Builds())
	}
}

func TestMonorepoListsOnlyItsCommits(t *testing.T) {
	b := newBedIn(t, "services/api", plainFile)
	b.ship(nil)
	own := b.commit("main", nil)
	b.forge.Push(repoName, "main", files{"services/web/main.go": "x"})
	head := b.ship(nil)
	if c := b.last(prod).Decision.Changes.Commits; len(c) != 2 || c[0].SHA != head || c[1].SHA != own {
		t.Errorf("commits: %+v", c)
	}
}

func TestDeployByWorkflow(t *testing.T) {
	b := newBed(t, "service: api\nrelease: { workflow: build, artifacts: [image] }\ndeploy: { workflow: install, env: { HOST: h }, secrets: [db] }\nverify: smoke\npipeline: [beta]")
	b.must(&state.SetSecret{ID: ci.SecretID{Tenant: "shop", Kind: ci.EnvironmentSecret("beta"), Name: "db"}, Value: ci.Sealed{Key: "dk", Data: []byte("x")}})
	first := b.ship(files{".slipway/install.yaml": "on: { dispatch: false }\nsteps: [{ id: dpkg, image: 'go:1', run: x }]"})
	b.badTests[b.push(nil)] = true
	b.settle()
	b.expect(beta, "r1", "r1 succeeded, r2 rolled_back")
	r, release := b.view().Run(b.last(beta).RollbackRun.ID), b.view().FindRelease("api", "r1")
	if step := r.Workflow.Steps[0]; r.Source.SHA != first || !r.Promotion().Rollback || step.Env["HOST"] != "h" || step.Secrets[0].Name != "db" ||
		len(step.Inputs) != 1 || !strings.Contains(step.Inputs[0].LogPath, string(release.Run)) {
		t.Errorf("the rollback ran at %s with %v, %v and %v", r.Source.SHA, step.Env, step.Secrets, step.Inputs)
	}
	manual := &ci.Run{Tenant: "shop", Environment: "beta"}
	if b.view().StepSecret(r, "db", b.clusterTime()).Kind == ci.SecretValue || b.view().StepSecret(manual, "db", b.clusterTime()).Kind != ci.SecretValue {
		t.Error("only a promotion's run may receive the environment's secret")
	}

	b.promote(beta, "r2")
	stopped := b.last(beta)
	b.check(b.do(&state.CancelPromotion{ID: stopped.ID}))
	if p := b.ask("bob", Request{Key: beta, Via: promotion.ViaPromote, Release: "r1"}); p.State != promotion.Queued {
		t.Errorf("a promotion is %s while the previous workflow is still stopping", p.State)
	}
	b.settle()
	b.expect(beta, "r1", "r1 succeeded, r2 rolled_back, r2 canceled, r1 succeeded")
}

func TestDeployStep(t *testing.T) {
	b := newBed(t, guardedFile)
	b.commit("main", files{".slipway/ship.yaml": buildSteps + "- { id: beta, deploy: beta }\n- { id: prod, deploy: { environment: prod, image: '${{ steps.image.outputs.ref }}' } }"})
	step := func(run ci.RunID, name string) *ci.StepRun { return b.view().Run(run).Step(name) }
	run := b.start("ship", "main", b.commit("main", nil))
	b.settle()
	b.contains(step(run, "prod").Message, "waiting: 0 of 1 approvals")
	b.check(b.approve("bob", b.last(prod)))
	b.settle()
	b.expect(prod, "r1", "r1 succeeded")
	if s := step(run, "prod"); b.view().Run(run).State != ci.RunPassed || s.Outputs["deployment"] != "1" || s.Outputs["release"] != "r1" || s.Promotion != b.last(prod).ID {
		t.Fatalf("step: %+v", s)
	}

	b.check(b.do(&state.RetryRun{Run: run, Mode: state.RetrySteps, Steps: []string{"prod"}}))
	b.settle()
	b.refuses(b.approve("bob", b.last(prod)), "requested the promotion")
	b.check(b.do(&state.CancelRun{Run: run}))
	b.settle()
	b.expect(prod, "r1", "r1 succeeded, r1 canceled")

	b.policy("promote: { provenance: { ref: default-branch } }")
	run = b.start("ship", "topic", b.commit("topic", files{serviceFile: plainFile}))
	b.settle()
	b.contains(step(run, "prod").Message, "not built by a protected run")
	run = b.start("ship", "topic", b.commit("topic", nil), func(r *submit.Request) { r.Trust = ci.TrustUntrusted })
	b.settle()
	b.contains(step(run, "beta").Message, "fork cannot deploy")
	commit := b.commit("main", nil)
	b.badImages[commit], run = true, b.start("ship", "main", commit)
	b.settle()
	if s := step(run, "beta"); s.State != ci.StepFailed || s.Reason != ci.ReasonDeployment || !strings.Contains(s.Message, "the health check failed") {
		t.Errorf("step: %+v", s)
	}
}

func TestComments(t *testing.T) {
	b := newBed(t, plainFile)
	b.policy("promote: { auto: false, approvals: { count: 1 } }")
	merged := b.ship(nil)
	say := func(user, text string, pull forge.PullRequest) (string, error) {
		words := strings.Fields(text)
		reply, err := b.Command(t.Context(), links.Command{
			Repo: b.view().Repo(link), Pull: pull, Name: words[0], Args: words[1:], Actor: person("forge/" + user), User: b.view().User(user), Key: user + text,
		})
		return reply.Markdown, err
	}
	pull := forge.PullRequest{Number: 1, Merged: true, MergeCommit: merged}
	why, err := say("visitor", "/why prod", pull)
	b.check(err)
	for _, want := range []string{"**closed**", "0 of 1 approvals", merged[:12]} {
		b.contains(why, want)
	}
	_, err = say("visitor", "/promote prod", pull)
	b.refuses(err, "needs a Slipway user")
	_, err = say("bob", "/promote prod", forge.PullRequest{Number: 2})
	b.refuses(err, "only a merged pull request")
	for range 2 {
		reply, err := say("bob", "/promote prod", pull)
		b.check(err)
		b.contains(reply, "**waiting**")
	}
	b.check(b.approve("eve", b.last(prod)))
	b.settle()
	b.expect(prod, "r1", "r1 succeeded")
	b.ship(nil)
	_, err = say("bob", "/rollback beta", pull)
	b.check(err)
	b.settle()
	b.expect(beta, "r1", "r1 succeeded, r2 succeeded, r1 succeeded")
}

func TestRetentionAndExpiry(t *testing.T) {
	b := newBed(t, plainFile)
	b.policy("promote: { approvals: { count: 1 } }")
	b.ship(nil)
	waiting := b.deploy(prod, weakFile, imageOf("x"))
	for range 60 {
		b.deploy(beta, weakFile, "api:1")
		b.settle()
	}
	if n := len(b.view().Promotions(beta)); n != 30 || b.view().FindRelease("api", "r1") == nil || b.view().Release(waiting.Release) != nil {
		t.Fatalf("%d promotions and %d releases are retained", n, len(b.view().Releases("api")))
	}
	b.ask("bob", Request{Key: prod, Via: promotion.ViaPromote, Release: b.last(beta).Release})
	b.now = b.now.Add(requestLife + time.Hour)
	b.settle()
	b.expect(prod, "nothing", "r1 waiting, r2 refused, r62 expired")
	b.now = b.now.AddDate(0, 0, 91)
	b.must(&state.Tick{})
	b.expect(prod, "nothing", "r1 waiting")
}
