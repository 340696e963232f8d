package spec

import (
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestSkipIfPassedOfAWorkflow(t *testing.T) {
	t.Parallel()
	w := mustParseSteps(t, `
skip_if_passed: true
defaults: { image: "a:1" }
steps:
  - { id: plain, run: x }
  - { id: each, run: x, matrix: { d: [api] }, sources: ["./services/${{ matrix.d }}/", "!**/*.md"] }
  - { id: chosen, run: x, docker: private, skip_if_passed: true }
  - { id: declined, run: x, skip_if_passed: false }
  - { id: engine, run: x, docker: private }
  - { id: host, run: x, docker: host }
  - { id: process, run: x, executor: process }
  - { id: token, run: x, id_tokens: { T: { audience: a } } }
  - { id: approve, block: Ship }
  - { id: image, build: . }
  - { id: ship, deploy: beta, image: "a:1" }
finally:
  - { id: last, run: x }
`)
	for i := range w.Steps {
		s := &w.Steps[i]
		if want := i < 3; s.SkipIfPassed != want {
			t.Errorf("step %s has SkipIfPassed %v", s.ID, s.SkipIfPassed)
		}
	}
	if got := w.Steps[1].Sources; !slices.Equal(got, ci.Filter{"services/api/**", "!**/*.md"}) {
		t.Errorf("the sources are %q", got)
	}
}

func TestReuseProblems(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		"run: x, executor: process, skip_if_passed: true":               "runs as a process",
		"run: x, image: a, docker: host, skip_if_passed: true":          "the host's Docker engine",
		"run: x, image: a, runs_in: environment, skip_if_passed: true":  "beside a deployed service",
		"deploy: beta, skip_if_passed: true":                            "cannot have skip_if_passed",
		"build: ., sources: [a]":                                        "a build step cannot have sources",
		"run: x, image: a, sources: [a], checkout: false":               "no checkout",
		"run: x, image: a, sources: []":                                 "sources is empty",
		"run: x, image: a, sources: [../libs]":                          "cannot have ..",
		`run: x, image: a, sources: ["${{ run.sha }}"]`:                 "is not templated",
		"run: x, executor: process }]\nskip_if_passed: true\nx-a: [{ a": "applies to no step",
	} {
		_, problems := Parse([]byte("timeout: 1m\nsteps: [{ "+keys+" }]"), Options{File: "w.yaml"})
		if !slices.ContainsFunc(problems, func(p Problem) bool { return strings.Contains(p.Msg, want) }) {
			t.Errorf("%s: %v, want %q", keys, problems, want)
		}
	}
}
