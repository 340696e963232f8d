//go:build e2e

package e2e

import (
	"strings"
	"testing"
)

// actionsRelease follows a push to a linked repository to a release with the output of a job.
func actionsRelease(t *testing.T, f *actionsFleet) {
	code := f.newRepo(map[string]string{
		// It has the same name, and must not release.
		".slipway/build.yaml": "on: push\ntimeout: 1m\nsteps: [{ id: image, executor: process, skip: unused, run: 'true' }]",
		".slipway/service.yaml": `service: released
release: { workflow: .github/workflows/build.yml, image: "${{ steps.image.outputs.image-ref }}" }
deploy: { port: 80 }`,
		".github/workflows/build.yml": `name: Build
on: { push: { branches: [main] } }
jobs:
  image:
    name: Push the image
    runs-on: ubuntu-latest
    outputs: { image-ref: "${{ steps.push.outputs.ref }}" }
    steps:
      - id: push
        run: echo "ref=${{ vars.registry }}/app${{ vars.MISSING }}:${{ github.event.head_commit.id }}" >>"$GITHUB_OUTPUT"
  mac: { runs-on: macos-14, steps: [run: make] }
`,
	})
	shop := func(args ...string) string { return f.must(append(args, "--tenant", "shop")...).stdout }
	if res := f.in(code.dir, "lint"); res.code != 0 {
		t.Fatal(res)
	}
	shop("var", "set", "REGISTRY", "registry.invalid")
	shop("repo", "link", code.dir, "--actions", "--leave-out-unsupported", "--poll", "1s")
	defer shop("repo", "unlink", code.dir)
	sha := code.commit(nil)
	var list struct {
		Releases []struct{ Image, Trust, Run string }
	}
	f.eventually("the push becomes a release", func() bool {
		if res := f.do("release", "ls", "--service", "released", "-o", "json"); res.code == 0 {
			res.decode(t, &list)
		}
		return len(list.Releases) > 0
	})
	if r := list.Releases[0]; len(list.Releases) != 1 || r.Image != "registry.invalid/app:"+sha || r.Trust != "protected" {
		t.Fatalf("released %+v", list.Releases)
	}
	shown := shop("runs", "show", list.Releases[0].Run)
	for _, want := range []string{"passed (left out: ", "REGISTRY=registry.invalid", "Push the image", "skipped", "macos-14"} {
		if !strings.Contains(shown, want) {
			t.Errorf("runs show lacks %q:\n%s", want, shown)
		}
	}
	res := f.do("run", ".github/workflows/build.yml", "--repo", code.dir, "--tenant", "shop")
	if !strings.Contains(res.stderr, "workflow_dispatch") {
		t.Errorf("starting a file that only pushes start: %s", res)
	}
}
