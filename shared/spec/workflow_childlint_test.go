package spec

import (
	"slices"
	"testing"
)

func TestChildOfTheDefaultBranch(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{
		"on: pull_request\nsteps: [{ trigger: unit }]":                                      true,
		"on: tag\nsteps: [{ trigger: unit }]":                                               true,
		"on: { push: [main] }\nsteps: [{ trigger: unit }]":                                  false,
		"on: pull_request\nsteps: [{ trigger: { workflow: unit, ref: main } }]":             false,
		"on: pull_request\nsteps: [{ trigger: { workflow: unit, ref: '${{ run.sha }}' } }]": false,
		"on: pull_request\nsteps: [{ trigger: { workflow: unit, wait: false } }]":           false,
		"on: pull_request\nsteps: [{ trigger: { workflow: unit, tenant: other } }]":         false,
	} {
		w, problems := Parse([]byte(text), Options{})
		got := slices.ContainsFunc(problems, func(p Problem) bool { return p.Code == codeChildRef })
		if w == nil || got != want {
			t.Errorf("%s: %v", text, problems)
		}
	}
}
