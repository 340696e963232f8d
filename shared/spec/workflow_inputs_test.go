package spec

import (
	"fmt"
	"strings"
	"testing"
)

const providersFile = `
defaults: { image: "a:1", timeout: 1m }
steps:
  - { id: build, run: x, artifacts: [out] }
  - { id: cross, run: x, artifacts: [out], matrix: { os: [a, b] } }
  - { id: test, run: x, tests: { junit: junit.xml } }
`

func TestInputs(t *testing.T) {
	t.Parallel()
	for step, want := range map[string]string{
		"  - { id: use, run: x, inputs: build }":                          "[build] [build cross-a cross-b test]",
		"  - { id: use, run: x, needs: [], inputs: [build] }":             "[build] [build]",
		"  - { id: use, run: x, needs: [build], inputs: [cross, build] }": "[cross-a cross-b build] [build cross-a cross-b]",
		"finally: [{ id: use, run: x, needs: [], inputs: [build] }]":      "[build] []",
	} {
		w, problems := Parse([]byte(providersFile+step), Options{})
		if w == nil {
			t.Fatal(problems)
		}
		use := w.Step("use")
		var inputs []string
		for _, in := range use.Inputs {
			inputs = append(inputs, in.Step)
		}
		if got := fmt.Sprint(inputs, use.Needs); got != want {
			t.Errorf("%s: inputs and needs are %s, want %s", step, got, want)
		}
		if !w.Step("build").Provides || w.Step("test").Provides {
			t.Errorf("%s: the wrong steps are marked as inputs", step)
		}
	}
}

func TestFileProblems(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		"inputs: [biuld]":      "no step has the id",
		"inputs: [test]":       "step test has no artifacts",
		"inputs: [use]":        "its own input",
		"inputs: [below]":      "is below step use",
		"inputs: { a: build }": "must be a list of step ids",

		"cache: { path: $GOPATH/pkg, key: k }":                   "cannot have variables",
		"cache: { path: '**/node_modules', key: k }":             "cannot have variables",
		"executor: process, cache: { path: $HOME/.npm, key: k }": "cannot have variables",
	} {
		_, problems := Parse([]byte(providersFile+"  - { id: use, run: x, "+keys+" }\n  - { id: below, run: x, artifacts: [a] }"), Options{})
		if !strings.Contains(fmt.Sprint(problems), want) {
			t.Errorf("%s: got %v, want %q", keys, problems, want)
		}
	}
}

func TestCheckoutLFS(t *testing.T) {
	t.Parallel()
	w := parse(t, preamble+"checkout: { lfs: false }\nsteps: [{ run: x }, { run: x, checkout: { depth: 1 } }, { run: x, checkout: { lfs: true } }]")
	for i, want := range []bool{true, true, false} {
		got := w.Steps[i].Checkout
		if got.NoLFS != want || got.LFS == want {
			t.Errorf("step %d has %+v", i+1, got)
		}
	}
	// Agents of 0.8.0 would need git-lfs for LFS, and its coordinators refuse NoLFS.
	got := parse(t, oneStep("run: x")).Steps[0].Checkout
	if got.LFS || got.NoLFS {
		t.Errorf("the default is %+v", got)
	}
}
