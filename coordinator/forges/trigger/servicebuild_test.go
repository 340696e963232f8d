package trigger_test

import (
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

const builtService = "service: web\nbuild: .\ndeploy: { port: 80 }\n"

func TestServiceFileBuildsWithoutAWorkflow(t *testing.T) {
	run(t, files{spec.ServicePath: builtService}, func(b *bed) {
		link := b.link()
		commit, r := b.push("main", files{"a": "1"}), b.last(1)
		if r.Trust != ci.TrustProtected || r.Workflow.Name != "build-web" || r.Workflow.Step(spec.BuildStep).Build == nil {
			b.Fatalf("the push started %+v", r.Workflow)
		}
		b.finish(r.ID, ci.RunPassed)
		b.wantStatus(commit, "slipway/shop/service (push)", forge.StateSuccess, "Passed")

		b.open() // builds the pull request, but not its branch too
		if r := b.last(2); r.Event() != ci.OnPullRequest || r.Trust != ci.TrustMember {
			b.Errorf("the pull request started a %s run for %s", r.Trust, r.Event())
		}
		for _, name := range []string{"", "service", "build-web"} {
			found, err := b.triggers.Find(b.Context(), trigger.Lookup{Tenant: link.Tenant, URL: link.URL, Workflow: name})
			if err != nil || found.File != spec.ServicePath {
				b.Errorf("workflow %q: got %q, %v", name, found.File, err)
			}
		}

		commit = b.push("main", files{spec.ServicePath: builtService + "pipline: [beta]"})
		b.wantStatus(commit, "slipway/shop/service (push)", forge.StateFailure, "service.yaml:4:1")
	})
}

func TestServiceBuildJoinsTheReleaseWorkflow(t *testing.T) {
	const other = ".slipway/other.yaml"
	run(t, files{spec.ServicePath: builtService + "release: ci", ciFile: "on: push" + steps, other: steps}, func(b *bed) {
		link := b.link()
		b.push("main", files{"a": "1"})
		w := b.last(1).Workflow
		if s := w.Step(spec.BuildStep); s == nil || !slices.Equal(s.Needs, []string{w.Steps[0].ID}) {
			b.Fatalf("the build does not wait for the tests: %+v", w.Steps)
		}
		for name, want := range map[string]bool{"ci": true, "other": false} {
			found, err := b.triggers.Find(b.Context(), trigger.Lookup{Tenant: link.Tenant, URL: link.URL, Workflow: name})
			if err != nil {
				b.Fatal(err)
			}
			parsed, _ := spec.Parse(found.Text, spec.Options{File: found.File})
			if w, err := found.WithBuild(parsed); err != nil || (w.Step(spec.BuildStep) != nil) != want {
				b.Errorf("a manual run of %s: %+v, %v", name, w, err)
			}
		}
	})
}
