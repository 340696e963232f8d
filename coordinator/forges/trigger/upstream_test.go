package trigger_test

import (
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/shared/ci"
)

const deployFile = ".slipway/deploy.yaml"

// linkOther creates another repository and links it to the same tenant.
func (b *bed) linkOther(name string, main files) {
	b.Helper()
	b.forge.AddRepo(name)
	b.forge.Push(name, "main", main)
	b.link(func(r *links.LinkRequest) { r.URL = "https://forge.test/" + name })
}

// build pushes to a repository's main branch and returns the run that starts.
func (b *bed) build(name string) *ci.Run {
	b.Helper()
	n := len(b.runs())
	b.deliver(b.forge.Push(name, "main", files{"a": "1"}))
	return b.last(n + 1)
}

// followers finishes a run and returns the links and files of the runs that it starts.
func (b *bed) followers(r *ci.Run, result ci.RunState) (started []string) {
	b.Helper()
	n := len(b.runs())
	b.finish(r.ID, result)
	for _, r := range b.runs()[n:] {
		started = append(started, b.store.View().Repo(r.Trigger.Repo).Name+" "+r.Trigger.File)
	}
	slices.Sort(started)
	return started
}

func (b *bed) wantFollowers(r *ci.Run, want ...string) {
	b.Helper()
	if got := b.followers(r, ci.RunPassed); !slices.Equal(got, want) {
		b.Errorf("started %q, want %q; deliveries:\n%s", got, want, b.outcomes())
	}
}

func TestUpstreamIsIdentifiedByLinkAndFile(t *testing.T) {
	both := files{ciFile: "on: push" + steps, deployFile: "on: {workflow: ci}" + steps}
	run(t, both, func(b *bed) {
		b.link()
		b.linkOther("acme/infra", files{
			".slipway/bare.yaml":  "on: {workflow: ci}" + steps,
			".slipway/named.yaml": "on: {workflow: {repo: acme/web, workflow: ci}}" + steps,
		})
		// The name is unique, so another repository may follow it without repo.
		b.wantFollowers(b.build(repo), repo+" "+deployFile, "acme/infra .slipway/bare.yaml")

		b.linkOther("acme/web", both)
		b.wantFollowers(b.build("acme/web"), "acme/infra .slipway/named.yaml", "acme/web "+deployFile)
		b.wantOutcome(`bare.yaml: not started: 2 workflows are named "ci"; add repo`)

		// An invalid build does not make its follower listen to another repository.
		b.push("main", files{ciFile: "on: push\nstesp: []"})
		b.wantFollowers(b.build("acme/web"), "acme/infra .slipway/named.yaml", "acme/web "+deployFile)
	})
}

func TestUpstreamByFileName(t *testing.T) {
	run(t, files{
		ciFile: "name: Build\non: push" + steps, ".slipway/nightly.yaml": "name: Build" + steps,
		deployFile: "on: {workflow: ci.yaml}" + steps, ".slipway/typo.yaml": "on: {workflow: biuld}" + steps,
	}, func(b *bed) {
		b.link()
		r := b.build(repo)
		b.wantFollowers(r, repo+" "+deployFile)
		b.wantStatus(r.Source.SHA, "slipway/shop/typo (warnings)", forge.StateSkipped, `has no linked workflow "biuld"`)
	})
}

func TestFollowerRunsTheCommitThatPassed(t *testing.T) {
	run(t, files{ciFile: "on: push" + steps, deployFile: "on: {workflow: ci}" + steps}, func(b *bed) {
		b.link()
		oldest, good, broken := b.build(repo), b.build(repo), b.build(repo)
		if started := b.followers(broken, ci.RunFailed); len(started) > 0 {
			b.Errorf("a failed build started %q", started)
		}
		b.wantFollowers(good, repo+" "+deployFile)
		if r := b.last(4); r.Source != good.Source || r.Trust != ci.TrustProtected {
			b.Errorf("the follower is a %s run of %+v", r.Trust, r.Source)
		}
		b.wantFollowers(oldest)
		b.wantOutcome("has started on the newer commit " + good.Source.SHA[:7])
	})
}

func TestConcurrencyGroupOfAWorkflow(t *testing.T) {
	for group, shared := range map[string]bool{"${{ workflow.name }}/${{ ref.name }}": false, "deploy": true} {
		main := files{ciFile: "on: push\nconcurrency: {group: '" + group + "', on_conflict: cancel_running}" + steps}
		run(t, main, func(b *bed) {
			b.link()
			b.linkOther("acme/web", main)
			api, web := b.build(repo), b.build("acme/web")
			if canceled := b.store.View().Run(api.ID).Cancel != nil; canceled != shared {
				b.Errorf("group %s: canceled by another repository: %t", group, canceled)
			}
			manual, err := submit.New(submit.Config{Store: b.store, Proposer: b}).Submit(b.Context(), submit.Request{
				Tenant: "shop", Actor: ci.System, Workflow: web.Workflow,
				Source: ci.Source{Repo: "git@forge.test:acme/web.git", SHA: web.Source.SHA, Branch: "main"},
			})
			b.check(err)
			if got := b.store.View().Run(manual.Run).Group; got != web.Group {
				b.Errorf("a manual run has the group %q, and a push %q", got, web.Group)
			}
		})
	}
}
