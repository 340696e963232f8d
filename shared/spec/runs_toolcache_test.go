package spec

import (
	"fmt"
	"strings"
	"testing"
)

func TestToolCacheOfAWorkflow(t *testing.T) {
	t.Parallel()
	w := mustParseSteps(t, `
tool_cache: [go, turbo]
defaults: { image: "a:1" }
steps:
  - { id: inherits, run: x }
  - { id: replaces, run: x, tool_cache: nx }
  - { id: declines, run: x, tool_cache: [] }
  - { id: approve, block: Ship }
  - { id: image, build: . }
`)
	want := map[string]string{"inherits": "go turbo", "replaces": "nx"}
	for _, s := range w.Steps {
		if strings.Join(s.ToolCache, " ") != want[s.ID] {
			t.Errorf("step %s has %v", s.ID, s.ToolCache)
		}
	}
}

func TestToolCacheProblems(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"steps: [{ run: x, image: a, tool_cache: [gradel] }]":      "gradle",
		"steps: [{ run: x, image: a, tool_cache: [go, go] }]":      "names go twice",
		"steps: [{ run: x, image: a, tool_cache: { go: true } }]":  "tool_cache must be",
		"steps: [{ build: ., tool_cache: go }]":                    "cannot have tool_cache",
		"steps: [{ block: Ship, tool_cache: go }]":                 "cannot have tool_cache",
		"{ tool_cache: go, steps: [{ build: . }] }":                "applies to no step",
		"{ defaults: { tool_cache: go }, steps: [{ block: Go }] }": "at the top of the workflow",
	} {
		_, problems := Parse([]byte(text), Options{File: "ci.yaml"})
		if !strings.Contains(fmt.Sprintf("%#v", problems), want) {
			t.Errorf("%s: got %v, want %q", text, problems, want)
		}
	}
}
