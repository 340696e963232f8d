package spec

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

func outlineBuilds(w *ci.Workflow) (lines []string) {
	for _, s := range w.Steps {
		line := fmt.Sprint(s.ID, " ", s.Needs, " ", s.Tags["arch"])
		if s.Build != nil {
			line += fmt.Sprint(" ", s.Build.Push)
		}
		lines = append(lines, strings.TrimSpace(line))
	}
	return lines
}

func TestBuildPlatforms(t *testing.T) {
	t.Parallel()
	w, problems := parseStepServices(`
defaults: { image: x, tags: { arch: amd64 } }
environments: { beta: { skip: [app] } }
steps:
  - { id: test, run: x }
  - { id: app, build: { platforms: [linux/amd64, linux/arm64], push: example.com/app } }
  - { id: use, image: "${{ steps.app.outputs.ref }}", run: x }
`)
	if w == nil {
		t.Fatal(problems)
	}
	want := []string{
		"test [] amd64", "app-amd64 [test] amd64 []", "app-arm64 [test] arm64 []",
		"app [test app-amd64 app-arm64] any [example.com/app]", "use [test app] amd64",
	}
	if !slices.Equal(outlineBuilds(w), want) {
		t.Errorf("got %q, want %q", outlineBuilds(w), want)
	}
	if !w.Environment("beta").Skips(w.Step("app-arm64")) {
		t.Error("an environment that skips the build still builds for its platforms")
	}
}

func TestBuildIgnoresAnyArchOfDefaults(t *testing.T) {
	t.Parallel()
	w, problems := parseStepServices(`
defaults: { image: x, tags: { arch: any } }
steps:
  - { id: app, build: . }
  - { id: test, run: x }
  - { id: own, build: ., tags: { arch: any } }
`)
	if w == nil {
		t.Fatal(problems)
	}
	for id, want := range map[string]string{"app": "", "test": "any", "own": "any"} {
		got := w.Step(id).Tags["arch"]
		if got != want {
			t.Errorf("%s has the arch %q, want %q", id, got, want)
		}
	}
}

func TestServiceBuildPlatforms(t *testing.T) {
	t.Parallel()
	build, problems := Parse([]byte("service: web\nbuild: { platforms: [linux/arm64] }\ndeploy: { port: 80 }"), Options{File: ServicePath})
	if build == nil {
		t.Fatal(problems)
	}
	w, err := WithBuild(&ci.Workflow{Steps: []ci.Step{{ID: "test"}}}, build)
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"test []", "image-arm64 [test] arm64 []", "image [test image-arm64] any []"}
	if !slices.Equal(outlineBuilds(w), want) {
		t.Errorf("got %q, want %q", outlineBuilds(w), want)
	}
}

func TestPlatformErrors(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, keys, want string }{
		{"an unknown platform", `build: { platforms: [arm64] }`, "cannot build for the platform arm64"},
		{"an empty list", `build: { platforms: [] }`, "platforms is empty"},
		{"a repetition", `build: { platforms: [linux/arm64, linux/arm64] }`, "linux/arm64 twice"},
		{"Docker's key", `build: { platform: linux/arm64 }`, "did you mean platforms?"},
		{"a tag", `build: { platforms: [linux/arm64] }, tags: { arch: arm64 }`, "cannot have the tag arch"},
		{"a taken id", `id: a, build: { platforms: [linux/arm64] } }, { id: a-arm64, build: .`, "there is a step a-arm64 already"},
		{"a long id", `id: ` + strings.Repeat("a", 60) + `, build: { platforms: [linux/arm64] }`, "more than 64 characters"},
		{"the host outside a cache key", `image: x, run: x, env: { A: "${{ host.platform }}" }`, "only be used in the key of a cache"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, problems := parseStepServices("steps: [{ " + c.keys + " }]")
			if w != nil || !strings.Contains(problems, c.want) {
				t.Errorf("want %q, got %s", c.want, problems)
			}
		})
	}
}

func TestCacheKeyNamesThePlatform(t *testing.T) {
	t.Parallel()
	w, problems := parseStepServices(`steps: [{ id: s, image: x, run: x, cache: { path: tools, key: "tools-${{ host.platform }}" } }]`)
	if w == nil || !w.Steps[0].UsesPlatform {
		t.Fatal(problems)
	}
	for stored, want := range map[string]string{"": "tools-linux/amd64", "linux/arm64": "tools-linux/arm64"} {
		r := &ci.Run{Workflow: w, Steps: []*ci.StepRun{{ID: "s", Attempts: []*ci.Attempt{{Agent: "a", Platform: stored}}}}}
		s, err := expr.RenderStep(r, &w.Steps[0])
		if err != nil || s.Caches[0].Key != want {
			t.Errorf("got %+v and %v, want the key %s", s.Caches, err, want)
		}
	}
}
