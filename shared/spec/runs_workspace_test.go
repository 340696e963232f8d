package spec

import (
	"slices"
	"strings"
	"testing"
)

func TestWorkspaceModes(t *testing.T) {
	t.Parallel()
	w, problems := Parse([]byte(`
workspace: incremental
skip_if_passed: true
defaults: { image: alpine }
steps:
  - { id: default, run: make }
  - { id: own, workspace: continue, checkout: { depth: 1 }, run: make }
  - { id: fresh, workspace: fresh, checkout: false, run: make }
  - { id: approve, block: Go on }
  - { id: image, build: { platforms: [linux/amd64, linux/arm64] } }
`), Options{})
	if w == nil {
		t.Fatal(problems)
	}
	for id, want := range map[string]string{"default": "incremental", "own": "continue", "fresh": "", "approve": "", "image-amd64": "continue", "image": ""} {
		if w.Step(id).Workspace != want || w.Step(id).SkipIfPassed != (id == "fresh") {
			t.Errorf("step %s has the workspace %q instead of %q, and skip_if_passed %t", id, w.Step(id).Workspace, want, w.Step(id).SkipIfPassed)
		}
	}
}

func TestWorkspaceRefusals(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		"workspace: shared":                                   "fresh",
		"workspace: { base: /go }":                            "not a mapping",
		"docker: raw":                                         "cannot have docker: raw",
		"sources: [src]":                                      "cannot have sources",
		"skip_if_passed: true":                                "it has workspace: continue",
		"checkout: false":                                     "step second continues the workspace of step first, but has another checkout",
		"cache: { path: /workspace/out, key: a }":             "is in the workspace",
		"incremental_paths: [src]":                            "step second has incremental_paths, but is not incremental",
		`workspace: incremental, incremental_paths: ["!a.c"]`: "incremental_paths includes no file",
		"needs: [], checkout: { submodules: true}":            "",
	} {
		_, problems := Parse([]byte(`
workspace: continue
defaults: { image: alpine }
steps:
  - { id: first, run: make }
  - { id: second, run: make, `+keys+` }
`), Options{})
		errors := problems.Errors()
		if (want == "") != (len(errors) == 0) || (want != "" && !strings.Contains(errors.Error(), want)) {
			t.Errorf("%s: got %v, want %q", keys, errors, want)
		}
	}
}

func TestIncrementalPaths(t *testing.T) {
	t.Parallel()
	const steps = `
incremental_paths: "**/*.c"
defaults: { image: alpine }
steps:
  - { id: default, run: make }
  - { id: continued, workspace: continue, run: make }
  - { id: approve, block: Go on }
  - { id: image, build: . }
`
	w, problems := Parse([]byte("workspace: incremental"+steps+"  - { id: own, incremental_paths: [src, '!src/a'], run: make }"), Options{})
	if w == nil {
		t.Fatal(problems)
	}
	want := map[string][]string{"default": {"**/*.c"}, "own": {"src", "!src/a"}}
	for _, s := range w.Steps {
		if !slices.Equal(s.IncrementalPaths, want[s.ID]) {
			t.Errorf("step %s has %q", s.ID, s.IncrementalPaths)
		}
	}
	w, problems = Parse([]byte(steps), Options{})
	if w != nil || !strings.Contains(problems.Error(), "incremental_paths applies to no step") {
		t.Errorf("without an incremental step: %v", problems)
	}
}

func TestBuildOfAServiceContinuesTheWorkspace(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ workflow, build, workspace, context, refusal string }{
		"a fresh workflow":   {build: "web", context: "web"},
		"an incremental one": {workflow: "workspace: incremental", build: "web", workspace: "continue", context: "web"},
		"a checkout's path":  {workflow: "workspace: continue\ncheckout: { path: src }", build: "web", workspace: "continue", context: "src/web"},
		"another checkout":   {workflow: "workspace: continue", build: "{ checkout: { submodules: true } }", refusal: "has another checkout"},
	} {
		release, _ := Parse([]byte(c.workflow+"\nname: test\nsteps: [{ id: bundle, image: alpine, run: make }]"), Options{})
		build, _ := Parse([]byte(builtService+"release: test\nbuild: "+c.build), Options{})
		w, err := WithBuild(release, build)
		if err != nil || c.refusal != "" {
			if err == nil || c.refusal == "" || !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("%s: the error is %v", name, err)
			}
			continue
		}
		s := w.Step(BuildStep)
		if s.Workspace != c.workspace || s.Build.Context != c.context || s.Checkout != w.Steps[0].Checkout {
			t.Errorf("%s: the step has the workspace %q, the context %q and %+v", name, s.Workspace, s.Build.Context, s.Checkout)
		}
	}
}
