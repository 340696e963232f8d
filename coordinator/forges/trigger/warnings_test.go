package trigger_test

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
)

const neverRuns = "\nsteps: [{ id: test, if: false, run: make, image: go }]"

func TestWarningsReachTheRunAndTheForge(t *testing.T) {
	run(t, files{ciFile: "on: pull_request" + neverRuns}, func(b *bed) {
		b.link()
		commit, r := b.open(), b.last(1)
		// The missing timeout and the image without a tag are only advice.
		if len(r.Warnings) != 1 || r.Warnings[0].File != ciFile || r.Warnings[0].Line != 2 {
			b.Fatalf("warnings: %+v", r.Warnings)
		}
		b.finish(r.ID, ci.RunPassed)
		s := b.wantStatus(commit, pullCheck, forge.StateSuccess, "Passed; warning: ci.yaml:2:")
		if len(s.Annotations) != 1 || !s.Annotations[0].Warning {
			b.Errorf("annotations: %+v", s.Annotations)
		}
		b.wantComment("⚠️ `ci.yaml:2:")
	})
}

func TestWarningsOfFilesWithoutARun(t *testing.T) {
	run(t, files{
		ciFile:                  "on: {push: [other]}" + neverRuns,
		".slipway/manual.yaml":  neverRuns,
		".slipway/service.yaml": "service: web\nrelease: {workflow: biuld, image: web}\ndeploy: {port: 80}",
		".slipway/worker.yaml":  "service: worker\ndeploy: {command: [work]}",
	}, func(b *bed) {
		b.link()
		commit := b.push("main", files{"a": "1"})
		b.wantStatus(commit, pushCheck, forge.StateSkipped, "does not match main; warning: ci.yaml:2:")
		b.wantStatus(commit, "slipway/shop/manual (warnings)", forge.StateSkipped, "manual.yaml:2:")
		b.wantStatus(commit, "slipway/shop/service (warnings)", forge.StateSkipped, "biuld")
		b.wantStatus(commit, "slipway/shop/worker (warnings)", forge.StateSkipped, "creates no release")
		if outcomes := b.outcomes(); strings.Contains(outcomes, "invalid") {
			b.Errorf("a service file was read as a workflow:\n%s", outcomes)
		}
	})
}

func TestMisspelledPathWarnsInTheSkippedStatus(t *testing.T) {
	run(t, files{ciFile: "on: {push: {paths: ['scr/**']}}" + steps, "src/a.go": "1"}, func(b *bed) {
		b.link()
		b.wantStatus(b.push("main", files{"src/a.go": "2"}), pushCheck, forge.StateSkipped, "scr/**")
	})
}
