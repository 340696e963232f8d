package spec

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/ci"
)

const builtService = "service: web\ndeploy: { port: 3000 }\n"

func TestServiceFileIsItsOwnWorkflow(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		file, build string
		want        ci.Build
		paths       ci.Filter
	}{
		{ServicePath, ".", ci.Build{Name: "web", Context: "."}, nil},
		{"service.yaml", "./app/", ci.Build{Name: "web", Context: "app"}, nil},
		{"/home/ada/web/" + ServicePath, ".", ci.Build{Name: "web", Context: "."}, nil},
		{"apps/web/" + ServicePath, "{ target: app, name: site }", ci.Build{Name: "site", Context: "apps/web", Target: "app"}, nil},
		{
			"apps/web/" + ServicePath, "{ context: ../.., dockerfile: apps/web/Dockerfile }",
			ci.Build{Name: "web", Context: ".", Dockerfile: "apps/web/Dockerfile"},
			nil, // the trigger applies the service's sources
		},
	} {
		src := []byte(builtService + "build: " + c.build)
		w, problems := Parse(src, Options{File: c.file})
		f, more := ParseService(src, Options{File: ServicePath})
		if len(problems)+len(more) > 0 {
			t.Fatalf("%s: %v %v", c.build, problems, more)
		}
		if diff := cmp.Diff(&c.want, w.Step(BuildStep).Build); diff != "" || !slices.Equal(w.On.Push.Paths, c.paths) {
			t.Errorf("%s in %s: paths %q\n%s", c.build, c.file, w.On.Push.Paths, diff)
		}
		if f.Build == nil || f.Release.Workflow != w.Name || f.Release.Image != "${{ steps.image.outputs.ref }}" {
			t.Errorf("%s: workflow %s does not give the release %+v", c.build, w.Name, f.Release)
		}
	}
}

func TestServiceBuildTakesStepKeys(t *testing.T) {
	t.Parallel()
	w, problems := Parse([]byte(builtService+`
build: { resources: { memory: 4Gi }, timeout: 5m, checkout: { submodules: true }, registry_auth: hub, secrets: npm }
environments: { sandbox: { from: pull_request } }`), Options{})
	if w == nil {
		t.Fatal(problems)
	}
	s := w.Steps[0]
	if s.Resources.Memory != 4<<30 || s.Timeout != 5*time.Minute || !s.Checkout.Submodules || len(s.RegistryAuth) != 1 || len(s.Secrets) != 1 {
		t.Errorf("the step lacks a setting: %+v", s)
	}
}

func TestServiceBuildErrors(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"build: ..":                      ":3:8: ",
		"build: /src":                    "must be relative",
		"build: true":                    "must be a directory",
		"build: [.]":                     "must be a mapping",
		"build: { file: Containerfile }": "did you mean dockerfile?",
		`build: { args: { A: "${{ steps.a.outputs.b }}" } }`:  ":3:",
		"build: .\nrelease: { workflow: test, image: nginx }": "both build and release.image",
	} {
		w, problems := Parse([]byte(builtService+text), Options{File: ServicePath})
		if w != nil || !strings.Contains(problems.Error(), want) {
			t.Errorf("%s: want %q, got %v", text, want, problems)
		}
	}
}

func TestBuildFollowsTheReleaseWorkflow(t *testing.T) {
	t.Parallel()
	src := []byte(builtService + "build: .\nrelease: test")
	build, problems := Parse(src, Options{})
	if build == nil || build.On != nil {
		t.Fatalf("the service file must not start by itself: %+v, %v", build, problems)
	}
	workflow := func(text string) *ci.Workflow {
		w, problems := Parse([]byte("name: test\ndefaults: { image: 'alpine:3' }\n"+text), Options{})
		if w == nil {
			t.Fatal(problems)
		}
		return w
	}
	test := workflow("steps: [{ id: a, run: x }, { id: b, run: x, needs: [] }]\nfinally: [{ id: z, run: x }]")
	w, err := WithBuild(test, build)
	if err != nil {
		t.Fatal(err)
	}
	if s := w.Steps[2]; s.Build == nil || !slices.Equal(s.Needs, []string{"a", "b"}) || w.Steps[3].ID != "z" || len(test.Steps) != 3 {
		t.Errorf("the build is not between the steps and finally: %+v", w.Steps)
	}
	for text, want := range map[string]string{
		"steps: [{ id: image, run: x }]":        "has one already",
		"steps: [{ run: x }, { deploy: beta }]": "after the deploy step",
	} {
		problems := LintService(src, Options{}, map[string]*ci.Workflow{"test": workflow(text)})
		if _, err := WithBuild(workflow(text), build); err == nil || !strings.Contains(problems.Error(), want) {
			t.Errorf("%s: want %q, got %v and %v", text, want, err, problems)
		}
	}
}
