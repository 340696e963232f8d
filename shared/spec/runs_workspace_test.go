package spec

import (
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
		"workspace: shared":                        "fresh",
		"workspace: { base: /go }":                 "not a mapping",
		"docker: raw":                              "cannot have docker: raw",
		"sources: [src]":                           "cannot have sources",
		"skip_if_passed: true":                     "it has workspace: continue",
		"checkout: false":                          "step second continues the workspace of step first, but has another checkout",
		"cache: { path: /workspace/out, key: a }":  "is in the workspace",
		"needs: [], checkout: { submodules: true}": "",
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
