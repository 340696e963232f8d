package pipeline

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

const buildWithParam = "name: build\nparams: { base: { default: reviewed } }\n" + buildSteps

// currentBed is a cluster in which every coordinator is upgraded.
func currentBed(t *testing.T, serviceText string) *bed {
	b := newBed(t, serviceText)
	b.must(&state.RaiseLevel{Level: state.Level})
	return b
}

// byHand makes a run eve's, with another value of its parameter.
func byHand(r *submit.Request) {
	r.Actor, r.Trigger.Event, r.Params = person("eve"), ci.OnDispatch, map[string]string{"base": "mine"}
}

func (b *bed) setSecret(kind ci.SecretKind, name string, protected bool) {
	id := ci.SecretID{Tenant: "shop", Kind: kind, Name: name}
	b.must(&state.SetSecret{ID: id, Value: ci.Sealed{Key: "dk", Data: []byte("v")}, Protected: &protected})
}

// settleWith also advances the promotions of another service.
func (b *bed) settleWith(k service.Key) {
	b.until(func() bool { return false }, b.schedule, b.execute, b.rollOut, b.lead, func() {
		_, err := b.work(b.Context(), job{key: k})
		b.check(err)
	})
}

func TestManualInputClosesProvenanceAndExcludesItsSupplier(t *testing.T) {
	for name, run := range map[string]func(b *bed, commit string){
		`eve set the parameter base="mine"`: func(b *bed, commit string) { b.start("build", "main", commit, byHand) },
		`eve retried with the parameter base="mine"`: func(b *bed, commit string) {
			id := b.start("build", "main", commit)
			b.check(b.do(&state.CancelRun{Run: id}))
			b.settle()
			op := &state.RetryRun{Run: id, Mode: state.RetryFailed, Params: map[string]string{"base": "mine"}}
			b.check(b.propose(b.Context(), person("eve"), op))
			b.settle()
			b.expect(beta, "nothing", "")
			b.check(b.do(&state.RetryRun{Run: id, Mode: state.RetryFrom, From: "test"})) // it replaces the override
		},
		"eve skipped step test": func(b *bed, commit string) {
			id := b.start("build", "main", commit)
			b.check(b.propose(b.Context(), person("eve"), &state.SkipStep{Run: id, Step: "test", Note: "slow"}))
			b.settle()
			b.check(b.do(&state.RetryRun{Run: id, Mode: state.RetrySteps, Steps: []string{"test"}}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := currentBed(t, plainFile)
			b.policy("promote: { approvals: 1, provenance: { builder: this-fleet } }")
			run(b, b.commit("main", files{".slipway/build.yaml": buildWithParam}))
			b.settle()
			b.expect(prod, "nothing", "r1 waiting")
			b.refuses(b.approve("eve", b.last(prod)), "eve is an author")
			b.check(b.approve("bob", b.last(prod)))
			b.settle()
			b.contains(b.last(prod).Message, "manual input: "+name)

			b.ship(nil)
			b.check(b.approve("eve", b.last(prod)))
			b.settle()
			b.expect(prod, "r2", "r1 superseded, r2 succeeded")
		})
	}
}

func TestOlderReleaseTakesItsInputFromItsRun(t *testing.T) {
	b := newBed(t, plainFile)
	b.policy("promote: { provenance: { ref: default-branch } }")
	id := b.start("build", "main", b.commit("main", files{".slipway/build.yaml": buildWithParam}), byHand)
	r := b.view().Run(id)
	f, err := b.ServiceFile(b.Context(), r)
	b.check(err)
	b.must(&state.CreateRelease{Release: service.Release{
		ID: "old", Tenant: "shop", File: *f, Image: imageOf("x"), Trust: r.Trust, Run: id, Repo: link, Source: r.Source,
	}})
	b.contains(b.ask("bob", Request{Key: prod, Via: promotion.ViaPromote, Release: "old"}).Message, `eve set the parameter base="mine"`)
}

func TestFreeTextGetsNoProtectedSecret(t *testing.T) {
	b := currentBed(t, plainFile)
	commit := b.commit("main", files{".slipway/build.yaml": buildWithParam})
	b.start("build", "main", commit, byHand)
	b.settle()
	if trust := b.view().Run(b.last(beta).VerifyRun.ID).Trust; trust != ci.TrustMember {
		t.Errorf("the verification of an image that a member chose is %s", trust)
	}

	b.setSecret(ci.SecretValue, "db", true)
	b.start("build", "main", commit, byHand)
	b.settle()
	b.expect(beta, "r1", "r1 succeeded, r2 waiting")
	b.contains(b.last(beta).Message, "is protected, and the release's run had free text")

	b.start("build", "main", commit, byHand, func(r *submit.Request) { r.Admin = true })
	b.settle()
	b.expect(beta, "r3", "r1 succeeded, r2 superseded, r3 succeeded")
}

func TestRequesterThroughATokenDoesNotApprove(t *testing.T) {
	b := currentBed(t, guardedFile)
	b.ship(nil)
	b.check(b.do(&state.CancelPromotion{ID: b.last(prod).ID}))
	b.must(&state.CreateToken{Token: ci.Token{ID: "t", Hash: "t", User: "eve", Role: ci.RoleMember, Tenant: "shop"}})
	p, err := b.Request(b.Context(), Request{Key: prod, Via: promotion.ViaPromote, Actor: ci.Actor{Kind: ci.ActorToken, Name: "eve"}})
	b.check(err)
	b.refuses(b.approve("eve", p), "eve requested the promotion")
	b.check(b.approve("bob", p))
}

func TestPullRequestsPeopleDoNotApproveItsPromotion(t *testing.T) {
	b := currentBed(t, guardedFile)
	b.ship(nil)
	b.check(b.approve("bob", b.last(prod)))
	b.settle()
	b.must(&state.AddDelivery{Delivery: ci.Delivery{Repo: link, Kind: ci.DeliveryRef, Ref: "refs/heads/topic", Commit: "c1", Sender: "bob"}})
	merged := b.commit("main", nil)
	pull := &ci.PullHead{Number: 7, HeadBranch: "topic", BaseBranch: "main", Author: "Eve", Closed: true, MergeCommit: merged}
	b.must(&state.AdvanceRepo{ID: link, Heads: []ci.Head{{Ref: ci.PullRef(7), Commit: "c1", Pull: pull}}})
	b.ship(nil) // the merge has no release of its own
	b.elect()
	for _, name := range []string{"ann", "bob", "eve"} {
		b.refuses(b.approve(name, b.last(prod)), name+" is an author")
	}
	if left := b.view().BranchContributors(b.view().Repo(link), "topic"); len(left) > 0 {
		t.Errorf("the merged branch still has the contributors %v", left)
	}
}

func TestBlockStepContributors(t *testing.T) {
	b := currentBed(t, plainFile)
	commit := b.commit("main", files{".slipway/build.yaml": buildWithParam})
	id := b.start("build", "main", commit)
	b.check(b.propose(b.Context(), person("eve"), &state.SkipStep{Run: id, Step: "test", Note: "slow"}))
	if users, err := b.RunContributors(b.Context(), b.view().Run(id), "ok"); err != nil || !slices.Equal(users, []string{"ann", "eve"}) {
		t.Errorf("contributors: %v, %v", users, err)
	}
}

func TestServiceBelongsToOneLink(t *testing.T) {
	for _, level := range []int{3, state.Level} {
		b := newBed(t, guardedFile)
		b.must(&state.RaiseLevel{Level: level})
		b.ship(nil)
		second := ci.Repo{ID: "second", Tenant: "shop", Name: repoName, URL: "https://forge.test/" + repoName, DefaultBranch: "main", Dir: "docs"}
		b.must(&state.LinkRepo{Repo: second})
		build := func(id ci.RepoID) {
			commit := b.forge.Push(repoName, "main", files{"docs/" + serviceFile: plainFile, "docs/n": fmt.Sprint(len(b.log))}).After
			b.start("build", "main", commit, func(r *submit.Request) { r.Trigger.Repo = id })
			b.until(func() bool { return false }, b.schedule, b.execute)
			b.check(b.releaseBuilds(b.Context(), id))
		}
		build(second.ID)
		b.contains(b.view().Builds()[0].Error, "service api belongs to https://forge.test/acme/api, not to https://forge.test/acme/api (docs)")
		if rules := b.view().Pipeline("api").Rules; rules.Repo != link || len(b.view().Releases("api")) != 1 {
			t.Fatalf("level %d: the rules are from %s, and the releases %v", level, rules.Repo, b.view().Releases("api"))
		}
		if level < state.Level {
			continue
		}

		b.check(b.do(&state.BindService{Service: "api", Repo: second.ID}))
		build(second.ID)
		if rules := b.view().Pipeline("api").Rules; rules.Repo != second.ID || len(b.view().Releases("api")) != 2 {
			t.Errorf("after binding, the rules are from %s, and the releases %v", rules.Repo, b.view().Releases("api"))
		}
		b.contains(strings.Join(b.audit(""), " "), "service.bind")

		b.must(&state.UnlinkRepo{ID: second.ID})
		second.ID = "again"
		b.must(&state.LinkRepo{Repo: second})
		b.check(b.view().CheckSource("api", second.ID))
		b.refuses(b.view().CheckSource("api", link), "belongs to https://forge.test/acme/api (docs)")
	}
}

func TestDeployStepsOtherFileKeepsTheRules(t *testing.T) {
	b := currentBed(t, guardedFile)
	b.ship(nil)
	b.start("ship", "main", b.commit("main", files{
		"weak.yaml":          "service: api\ndeploy: { port: 80 }",
		".slipway/ship.yaml": "name: ship\nsteps: [{ id: go, deploy: { environment: beta, file: weak.yaml, image: '" + imageOf("x") + "' } }]",
	}))
	b.settle()
	b.expect(beta, "r2", "r1 succeeded, r2 succeeded")
	if b.view().Pipeline("api").Rules.File.For("prod").Approvals == nil {
		t.Error("the step's file has replaced the rules")
	}
}

func TestGatesFollowTheSecret(t *testing.T) {
	tool := service.Key{Environment: "prod", Service: "tool"}
	const toolFile = "service: tool\ndeploy: { port: 80, secrets: [db] }"
	for name, c := range map[string]struct{ file, policy, want string }{
		"service file":       {guardedFile, "", "0 of 1 approvals"},
		"policy":             {plainFile, "applies: { service: api, tier: production }\npromote: { approvals: 1 }", "0 of 1 approvals"},
		"one policy for all": {plainFile, "applies: { tier: production }\npromote: { approvals: 1 }", "0 of 1 approvals"},
		"deny by name":       {plainFile, `promote: { deny: [{ when: 'service == "api" && !automatic', reason: by hand }] }`, "by hand"},
	} {
		t.Run(name, func(t *testing.T) {
			b := currentBed(t, c.file)
			b.setSecret(ci.EnvironmentSecret("prod"), "db", false)
			if c.policy != "" {
				p, problems := spec.ParsePolicy([]byte("policy: p\n"+c.policy), "p.yaml", nil)
				b.check(problems.Err())
				b.must(&state.ApplyPolicy{Policy: *p, Text: c.policy})
			}
			b.ship(nil) // its protected branch names the secret, so api need not run yet
			p := b.deploy(tool, toolFile, imageOf("tool"))
			if strings.Count(p.Message, c.want) != 1 {
				t.Fatalf("the promotion is %s: %s; want %q once", p.State, p.Message, c.want)
			}
			if name == "deny by name" {
				b.expect(tool, "nothing", "r1 refused")
				return
			}
			b.refuses(b.approve("bob", p), "would not count")
			b.check(b.approve("eve", p))
			b.settleWith(tool)
			b.expect(tool, "r1", "r1 succeeded")
			if why := b.view().WhyGuarded(b.view().Deployment(tool, 1)); why == "" {
				t.Error("a member may run commands beside the secret")
			}
			b.setSecret(ci.EnvironmentSecret("prod"), "db", false)
			if err := b.view().CheckRestart(b.view().Service(tool)); (err == nil) != (name == "one policy for all") {
				t.Errorf("a restart with the next value: %v", err)
			}
		})
	}
}

func TestAnotherRepositoryNeedsAnAdminForASharedSecret(t *testing.T) {
	tool := service.Key{Environment: "prod", Service: "tool"}
	b := currentBed(t, plainFile)
	b.setSecret(ci.EnvironmentSecret("prod"), "db", false)
	b.policy("promote: { provenance: { ref: default-branch } }")
	b.ship(nil)
	b.must(&state.LinkRepo{Repo: ci.Repo{ID: "second", Tenant: "shop", Name: "acme/tool", URL: "https://forge.test/acme/tool", DefaultBranch: "main"}})
	file, problems := spec.ParseService([]byte("service: tool\ndeploy: { port: 80, secrets: [db] }"), spec.Options{})
	b.check(problems.Err())
	promote := func(release, by string) *promotion.Promotion {
		b.must(&state.CreateRelease{Release: service.Release{
			ID: release, Service: "tool", Tenant: "shop", File: *file, Image: imageOf(release),
			Trust: ci.TrustProtected, Run: "run", Repo: "second", Source: ci.Source{Ref: "refs/heads/main"},
		}})
		p := b.ask(by, Request{Key: tool, Via: promotion.ViaPromote, Release: release})
		b.settleWith(tool)
		return p
	}
	b.contains(promote("one", "bob").Message, "would newly get a secret of api")
	b.must(&state.SetRoleBinding{Binding: ci.RoleBinding{Tenant: "shop", User: "eve", Role: ci.RoleAdmin}})
	promote("two", "eve")
	promote("three", "bob")
	b.expect(tool, "r3", "r1 refused, r2 succeeded, r3 succeeded")
}

func TestWorkflowStepsGetNoSecretOfAGuardedService(t *testing.T) {
	tool := service.Key{Environment: "prod", Service: "tool"}
	b := currentBed(t, guardedFile)
	b.setSecret(ci.EnvironmentSecret("prod"), "probe-key", false)
	b.setSecret(ci.EnvironmentSecret("prod"), "db", false)
	b.ship(files{".slipway/checks.yaml": "name: smoke\nsteps: [{ id: probe, image: 'go:1', run: x, secrets: [probe-key, db] }]"})
	b.check(b.approve("bob", b.last(prod)))
	b.settle()
	withheld := func(k service.Key) string {
		r := b.view().Run(b.last(k).VerifyRun.ID)
		return strings.Join(b.view().UnavailableSecrets(r, &r.Workflow.Steps[0], r.Trust, b.clusterTime()), "; ")
	}
	if got := withheld(prod); got != "" {
		t.Errorf("api's own verification: %s", got)
	}

	b.start("ship", "topic", b.commit("topic", files{
		serviceFile:          "service: tool\ndeploy: { port: 80 }\nverify: peek",
		".slipway/peek.yaml": "name: peek\nsteps: [{ id: probe, image: 'go:1', run: x, secrets: [probe-key, db] }]",
		".slipway/ship.yaml": "name: ship\nsteps: [{ id: go, deploy: { environment: prod, image: '" + imageOf("x") + "' } }]",
	}))
	b.settleWith(tool)
	if got := withheld(tool); strings.Count(got, "is behind the gates of api") != 2 {
		t.Errorf("tool's verification: %q", got)
	}
	if got := b.view().UnguardedServices("shop", "prod", nil); !slices.Equal(got, []string{"tool"}) {
		t.Errorf("unguarded: %v", got)
	}
}
