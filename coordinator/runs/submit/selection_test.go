package submit

import (
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

func workflowOf(t *testing.T, steps string) *ci.Workflow {
	t.Helper()
	w, problems := spec.Parse([]byte("name: w\ndefaults: { image: 'a:1' }\nsteps:"+steps), spec.Options{})
	if w == nil {
		t.Fatal(problems)
	}
	return w
}

func TestChangedStepKeepsItsProducers(t *testing.T) {
	t.Parallel()
	w := workflowOf(t, `
  - { id: generate, if_changed: [proto], run: x, artifacts: [gen] }
  - { id: build, if_changed: [src], inputs: [generate], run: x, artifacts: [dist] }
  - { id: test, if_changed: [tests], inputs: [build], run: x }
  - { id: publish, inputs: [build], run: x }`)
	passed := map[string]ci.FilteredStep{"generate": {}, "build": {}, "test": {}}
	for name, c := range map[string]struct {
		changed string
		passed  map[string]ci.FilteredStep // nil outside a link
		want    []string
	}{
		"nothing":             {"README.md", nil, []string{"generate", "build", "test"}},
		"the tests":           {"tests/a", nil, nil},
		"the sources":         {"src/a", nil, []string{"test"}},
		"nothing, in a link":  {"README.md", passed, []string{"generate", "build", "test"}},
		"the tests in a link": {"tests/a", passed, nil},
		"an unproven test":    {"README.md", map[string]ci.FilteredStep{"generate": {}, "build": {}}, nil},
	} {
		req := Request{Workflow: w, Changes: &Changes{Paths: []string{c.changed}}, Passed: c.passed}
		if c.passed != nil {
			req.Trigger = &ci.Trigger{}
		}
		got, _ := unchanged(req)
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: skips %v, want %v", name, got, c.want)
		}
	}
}

func TestOnlyRefusesAStepThatWouldBeSkipped(t *testing.T) {
	t.Parallel()
	w := workflowOf(t, `
  - { id: build, run: x, artifacts: [dist] }
  - { id: test, inputs: [build], run: x }
  - { id: ship, block: true }
  - { id: deploy, run: x }`)
	for only, want := range map[string]string{
		"test":        "its input build was skipped",
		"build test":  "",
		"deploy":      "the approval ship was skipped",
		"ship deploy": "",
	} {
		err := checkSelection(Request{Workflow: w, Only: strings.Fields(only)})
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("--only %s: got %v, want %q", only, err, want)
		}
	}
}
