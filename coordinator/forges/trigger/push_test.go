package trigger_test

import (
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestPushStartsARunAndReportsIt(t *testing.T) {
	run(t, files{ciFile: "on: push" + steps, ".slipway/manual.yaml": steps, ".slipway/service.yaml": "{service: api, deploy: {port: 80}}"}, func(b *bed) {
		b.link()
		b.last(0) // what the repository already has starts nothing
		commit := b.push("main", files{"a": "1"})
		r := b.last(1)
		if want := (ci.Source{Repo: repoURL + ".git", SHA: commit, Ref: "refs/heads/main", Branch: "main"}); r.Source != want || r.Trust != ci.TrustProtected {
			b.Errorf("the run has source %+v and trust %s", r.Source, r.Trust)
		}
		b.wantStatus(commit, pushCheck, forge.StatePending, "Queued")
		b.finish(r.ID, ci.RunPassed)
		if s := b.wantStatus(commit, pushCheck, forge.StateSuccess, "Passed"); s.URL != "https://ci.test/runs/"+string(r.ID) || len(b.forge.Statuses(repo, commit)) != 2 {
			b.Errorf("statuses: %+v", b.forge.Statuses(repo, commit))
		}
		b.wantOutcome("ci.yaml: started run " + string(r.ID) + " (protected)")
		b.contains("the audit log", b.audit(), "admin repo.link", "gitea/developer run.create")
	})
}

func TestOnlyProtectedRefsGiveProtectedRuns(t *testing.T) {
	run(t, files{ciFile: "on: [push, tag]" + steps}, func(b *bed) {
		b.link(func(r *links.LinkRequest) { r.Protected = []string{"release/*", "refs/tags/v*"} })
		commit := b.push("main", files{"a": "1"})
		for ref, want := range map[string]ci.Trust{
			"refs/heads/release/1": ci.TrustProtected, "refs/tags/v1": ci.TrustProtected,
			"refs/heads/v1": ci.TrustMember, "refs/tags/main": ci.TrustMember, "refs/heads/main2": ci.TrustMember, "refs/heads/refs/heads/main": ci.TrustMember,
		} {
			n := len(b.runs())
			b.deliver(b.forge.SetRef(repo, ref, commit))
			if r := b.last(n + 1); r.Trust != want || r.Source.Ref != ref {
				b.Errorf("%s: a %s run of %s", ref, r.Trust, r.Source.Ref)
			}
		}
	})
}

func TestFilteredAndInvalidWorkflowsReport(t *testing.T) {
	run(t, files{ciFile: "on: {push: {branches: [main], paths: ['src/**', '!**/*.md']}}" + steps}, func(b *bed) {
		b.link()
		b.wantStatus(b.push("topic", files{"src/a.go": "1"}), pushCheck, forge.StateSkipped, "branch filter does not match topic")
		b.wantStatus(b.push("main", files{"src/README.md": "1"}), pushCheck, forge.StateSkipped, "no changed file matches")
		b.last(0)
		b.forge.Push(repo, "main", files{"src/a.go": "2"}) // its delivery is lost
		commit := b.push("main", files{"README.md": "1"})
		b.finish(b.last(1).ID, ci.RunFailed)
		b.archive(b.last(1).ID)
		b.deliver(b.forge.SetRef(repo, "refs/heads/copy", commit))
		b.wantStatus(commit, pushCheck, forge.StateFailure, "Failed") // the skip of the copy does not replace it

		s := b.wantStatus(b.push("main", files{ciFile: "on: push\nstesp: []"}), pushCheck, forge.StateFailure, "ci.yaml:")
		if last := s.Annotations[len(s.Annotations)-1]; last.Path != ciFile || last.Line != 2 || last.Column != 1 || !strings.Contains(last.Message, "did you mean steps") {
			b.Errorf("annotations: %+v", s.Annotations)
		}
		b.wantStatus(b.push("main", files{ciFile: strings.Repeat("#\n", 1<<20)}), pushCheck, forge.StateFailure, "more than 1048576 bytes")
		b.push("main", files{ciFile: ""})
		b.wantOutcome("has no workflow files in .slipway")
	})
}

func TestMonorepoDirectories(t *testing.T) {
	run(t, files{"api/" + ciFile: "on: push" + steps, "web/" + ciFile: "on: push" + steps}, func(b *bed) {
		b.link(func(r *links.LinkRequest) { r.Dir = "./api/" })
		b.link(func(r *links.LinkRequest) { r.Dir, r.Tenant = "web", "bank" })
		commit := b.push("main", files{"web/index.html": "1", "apix/a": "1"})
		if r := b.last(1); r.Tenant != "bank" || r.Trigger.Dir != "web" {
			b.Errorf("the run is %+v", r)
		}
		b.wantStatus(commit, "slipway/shop/api/ci (push)", forge.StateSkipped, "no file changed in api")
		b.wantStatus(commit, "slipway/bank/web/ci (push)", forge.StatePending, "")
	})
}

func TestNewerPushSupersedes(t *testing.T) {
	run(t, files{ciFile: "on: push\nconcurrency: {group: '${{ ref.name }}', on_conflict: cancel_running}" + steps}, func(b *bed) {
		b.link()
		b.push("other", files{"a": "0"})
		first, old := b.push("topic", files{"a": "1"}), b.last(2)
		second := b.push("topic", files{"a": "2"})
		if all := b.runs(); all[0].Cancel != nil || all[1].Reason != ci.ReasonSuperseded {
			b.Fatalf("other is %s, the first of topic %s", all[0].State, all[1].State)
		}
		b.wantStatus(second, pushCheck, forge.StatePending, "concurrency group")
		b.finish(old.ID, ci.RunCanceled)
		b.wantStatus(first, pushCheck, forge.StateCanceled, "")
		b.wantStatus(second, pushCheck, forge.StatePending, "Queued")
	})
}

func TestRecreatedTagRunsAgain(t *testing.T) {
	run(t, files{ciFile: "on: {tag: v*}" + steps}, func(b *bed) {
		b.link()
		commit := b.push("main", files{"a": "1"})
		for _, at := range []string{commit, "", commit} {
			b.deliver(b.forge.SetRef(repo, "refs/tags/v1", at))
		}
		if r := b.last(2); r.Source.Tag != "v1" || r.Event() != ci.OnTag {
			b.Errorf("the run is %+v", r)
		}
		b.wantOutcome("no workflow has push under on", "the ref was deleted")
	})
}

func TestPlainGitIsPolled(t *testing.T) {
	run(t, files{ciFile: "on: push" + steps}, func(b *bed) {
		b.link(func(r *links.LinkRequest) { r.URL, r.Forge = repo, links.PlainGit })
		commit := b.forge.Push(repo, "main", files{"a": "1"}).After
		b.pass(3 * links.DefaultPoll)
		if r := b.last(1); r.Source.SHA != commit || len(b.forge.Statuses(repo, commit))+len(b.forge.Hooks(repo)) != 0 {
			b.Errorf("the run is %+v", r)
		}
	})
}

func TestSchedules(t *testing.T) {
	const nightly = "on: {schedule: {cron: '0 3 * * *', params: {suite: full}}}\nparams: {suite: {type: string}}"
	run(t, files{ciFile: nightly + steps}, func(b *bed) {
		b.link() // the fake clock starts at midnight
		b.push("topic", files{ciFile: "on: {schedule: '* * * * *'}" + steps})
		b.pass(2*time.Hour + 59*time.Minute)
		b.last(0)
		b.pass(time.Minute)
		if r := b.last(1); r.Event() != ci.OnSchedule || r.Params["suite"] != "full" || r.Trust != ci.TrustProtected {
			b.Errorf("the run is %+v", r)
		}
		b.check(b.tasks.Stop())
		b.pass(72 * time.Hour)
		b.elect("https://ci.test")
		b.pass(time.Hour)
		b.last(2) // three missed nights give one run
		b.push("main", files{ciFile: steps})
		b.pass(25 * time.Hour)
		b.last(2)
	})
}

func TestUpstreamWorkflows(t *testing.T) {
	run(t, files{
		ciFile:                    "on: push" + steps,
		".slipway/deploy.yaml":    "on: {workflow: ci}" + steps,
		"bank/.slipway/sync.yaml": "on: {workflow: {tenant: shop, workflow: ci}}" + steps,
	}, func(b *bed) {
		b.link()
		b.link(func(r *links.LinkRequest) { r.Tenant, r.Dir = "bank", "bank" })
		b.push("topic", files{"a": "1"})
		b.finish(b.last(1).ID, ci.RunPassed) // not protected
		b.push("main", files{"a": "2"})
		b.finish(b.last(2).ID, ci.RunFailed)
		b.push("main", files{"a": "3"})
		upstream := b.last(3)
		b.finish(upstream.ID, ci.RunPassed)
		if r := b.last(4); r.Workflow.Name != "deploy" || r.Trigger.Upstream != upstream.ID {
			b.Errorf("the run is %+v", r)
		}
		b.link(func(r *links.LinkRequest) { r.Tenant, r.Dir, r.Upstreams = "bank", "bank", []ci.TenantID{"shop"} })
		b.push("main", files{"a": "4"})
		b.finish(b.last(5).ID, ci.RunPassed)
		b.last(7)
	})
}

func TestUpstreamCycleEnds(t *testing.T) {
	run(t, files{ciFile: "on: {push: , workflow: ci}" + steps}, func(b *bed) {
		b.link()
		b.push("main", files{"a": "1"})
		for n := 1; n <= 6; n++ {
			b.finish(b.last(n).ID, ci.RunPassed)
		}
		b.last(6)
		b.wantOutcome("check on.workflow for a cycle")
	})
}

func TestFindReadsWorkflowsAtARef(t *testing.T) {
	run(t, files{ciFile: steps}, func(b *bed) {
		b.link()
		main := b.push("main", files{"a": "1"})
		b.deliver(b.forge.SetRef(repo, "refs/tags/main", b.push("topic", files{".slipway/other.yml": steps})))
		for _, c := range []struct {
			trigger.Lookup
			trust ci.Trust
			fails string
		}{
			{trust: ci.TrustProtected},
			{Lookup: trigger.Lookup{Ref: "main"}, trust: ci.TrustProtected}, // the branch, not the tag
			{Lookup: trigger.Lookup{Ref: main}},
			{Lookup: trigger.Lookup{Ref: "refs/tags/main", Workflow: "other"}},
			{Lookup: trigger.Lookup{Ref: "main", Tenant: "bank"}}, // not linked there: plain git
			{Lookup: trigger.Lookup{Tenant: "bank", LinkedOnly: true}, fails: "has not linked"},
			{Lookup: trigger.Lookup{Ref: "topic"}, fails: "name one of the workflows"},
			{Lookup: trigger.Lookup{Workflow: "other"}, fails: "there are: ci"},
			{Lookup: trigger.Lookup{Ref: "refs/pull/1/head"}, fails: "has no branch, tag or commit"},
		} {
			if c.URL = repo; c.Tenant == "" {
				c.Tenant = "shop"
			}
			found, err := b.triggers.Find(b.Context(), c.Lookup)
			if (err != nil) != (c.fails != "") || err != nil && !strings.Contains(err.Error(), c.fails) || found.Request.Trust != c.trust {
				b.Errorf("%+v: trust %s, error %v", c.Lookup, found.Request.Trust, err)
			}
		}
	})
}
