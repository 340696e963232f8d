package triggerfilter_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/forges/triggerfilter"
	"github.com/slipway-ci/slipway/shared/spec"
)

func TestExcludesRef(t *testing.T) {
	t.Parallel()
	sources := map[string]ci.Source{
		"main":     {Ref: "refs/heads/main", Tag: "v1"},
		"topic":    {Ref: "refs/heads/topic"},
		"v1":       {Tag: "v1"},
		"nightly":  {Ref: "refs/tags/nightly"},
		"detached": {},
	}
	const job, step = "\njobs: { a: { runs-on: ubuntu-latest, steps: [run: x] } }", "\nsteps: [{ run: x, image: a, timeout: 1m }]"
	for text, want := range map[string]string{
		"on: push" + job:              "main topic v1 nightly detached",
		"on: workflow_dispatch" + job: "main topic v1 nightly detached",
		"on: pull_request" + job:      "main topic detached",
		"on: release" + job:           "v1 nightly",
		`on: { push: { tags: ["v*"] }, workflow_dispatch: {} }` + job:     "v1",
		"on: { push: { branches: [main] } }" + job:                        "main",
		"on: { push: { branches-ignore: [main] } }" + job:                 "topic detached",
		"on: { pull_request: { types: [closed] } }" + job:                 "",
		"name: manual" + step:                                             "main topic v1 nightly detached",
		"on: { push: { branches: [main] }, pull_request: {} }" + step:     "main topic detached",
		"on: { push: { branches: [release/*], paths: [src/**] } }" + step: "",
	} {
		w, problems := actions.Parse([]byte(text), spec.Options{File: "ci.yaml"}, nil)
		if w == nil {
			t.Fatal(text, problems)
		}
		for name, src := range sources {
			if got := triggerfilter.ExcludesRef(w, src); got == slices.Contains(strings.Fields(want), name) {
				t.Errorf("%s\nexcludes %s: %v", text, name, got)
			}
		}
	}
}
