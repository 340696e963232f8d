package trigger_test

import (
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
)

func template(name, script string) string {
	return "templates: {" + name + ": {step: {run: " + script + ", image: 'go:1', timeout: 1m}}}"
}

func TestIncludesAreReadAtTheEventsCommit(t *testing.T) {
	const workflow = "on: push\ninclude: .slipway/lib/go.yaml\nsteps: [uses: test]"
	run(t, files{ciFile: workflow, ".slipway/lib/go.yaml": template("test", "old")}, func(b *bed) {
		b.link()
		b.push("topic", files{".slipway/lib/go.yaml": template("test", "new")})
		if got := b.last(1).Workflow.Steps[0].Run; got != "new" {
			b.Errorf("the step runs %q", got)
		}
		commit := b.push("topic", files{".slipway/lib/go.yaml": "\ntemplats: {}"})
		b.wantStatus(commit, pushCheck, forge.StateFailure, ".slipway/lib/go.yaml:2:1: unknown key templats")
	})
}

func TestAnotherRepositoryNeedsTheTenantsOwnLink(t *testing.T) {
	workflow := func(ref, file string) files {
		return files{ciFile: "on: push\ninclude: {repo: forge.test/acme/lib, ref: " + ref + ", file: " + file + "}\nsteps: [uses: test]"}
	}
	run(t, workflow("v0", "go.yaml"), func(b *bed) {
		b.forge.AddRepo("acme/lib")
		tagged := b.forge.Push("acme/lib", "main", files{"go.yaml": template("test", "pinned"), "private.yaml": "hunter2: x"}).After
		b.forge.SetRef("acme/lib", "refs/tags/v1", tagged)
		b.forge.Push("acme/lib", "main", files{"go.yaml": template("test", "moved")})
		b.link()
		b.link(func(r *links.LinkRequest) { r.URL, r.Tenant = "https://forge.test/acme/lib", "bank" })
		b.wantStatus(b.push("main", workflow("v1", "go.yaml")), pushCheck, forge.StateFailure, "tenant shop has not linked")

		b.link(func(r *links.LinkRequest) { r.URL = "https://forge.test/acme/lib" })
		b.wantStatus(b.push("main", workflow("main", "go.yaml")), pushCheck, forge.StateFailure, "no tag or commit main")
		b.wantStatus(b.push("main", workflow("v1", "private.yaml")), pushCheck, forge.StateFailure, "private.yaml:1:1")
		if strings.Contains(b.outcomes(), "hunter2") {
			b.Errorf("the other repository's text is shown:\n%s", b.outcomes())
		}
		for i, ref := range []string{"v1", `"` + tagged + `"`} {
			b.push("main", workflow(ref, "go.yaml"))
			if got := b.last(i + 1).Workflow.Steps[0].Run; got != "pinned" {
				b.Errorf("at %s the step runs %q", ref, got)
			}
		}
	})
}

func TestEventsChooseEnvironmentAndChangedFiles(t *testing.T) {
	const workflow = `
on: { push: { environment: beta }, tag: , schedule: { cron: "0 3 * * *", environment: nightly } }
defaults: { image: "go:1", timeout: 1m }
steps: [{ id: api, if_changed: api }, { id: web, if_changed: web }]`
	run(t, files{ciFile: workflow}, func(b *bed) {
		b.link()
		commit := b.push("main", files{"api/main.go": "1"})
		if r := b.last(1); r.Environment != "beta" || r.Filtered["api"].Unproven || !r.Filtered["web"].Unproven {
			b.Errorf("the run of a push is %+v", r)
		}
		b.deliver(b.forge.SetRef(repo, "refs/tags/v1", commit))
		if r := b.last(2); r.Environment != "" || r.Filtered["web"].Unproven {
			b.Errorf("the run of a tag is %+v", r)
		}
		b.pass(4 * time.Hour)
		if r := b.last(3); r.Environment != "nightly" || r.Filtered["web"].Unproven {
			b.Errorf("the run of a schedule is %+v", r)
		}
	})
}
