package submit

import (
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/shared/spec"
)

func TestIfChangedKeepsAWorkspaceThatIsContinued(t *testing.T) {
	t.Parallel()
	w, problems := spec.Parse([]byte(`
workspace: continue
defaults: { image: "a:1" }
steps:
  - { id: fetch, workspace: fresh, if_changed: [deps], run: x, artifacts: [deps] }
  - { id: build, if_changed: [src], inputs: [fetch], run: x }
  - { id: lint, workspace: fresh, if_changed: [src], run: x }
  - { id: test, if_changed: [src, test], run: x }
  - { id: docs, needs: [], if_changed: [docs], run: x }
finally:
  - { id: notify, run: x }
`), spec.Options{})
	if w == nil {
		t.Fatal(problems)
	}
	for changed, want := range map[string][]string{
		"test/a": {"lint", "docs"},
		"docs/a": {"fetch", "build", "lint", "test"},
	} {
		got, _ := unchanged(Request{Workflow: w, Changes: &Changes{Paths: []string{changed}}})
		if !slices.Equal(got, want) {
			t.Errorf("after a change of %s, %v are skipped, want %v", changed, got, want)
		}
	}
}
