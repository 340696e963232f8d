package spec

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestServiceFileThatNamesAnActionsWorkflow(t *testing.T) {
	t.Parallel()
	const path = ".github/workflows/ci.yml"
	w := &ci.Workflow{
		Name: "CI", Actions: &ci.ActionsWorkflow{}, Vars: []string{"HOST"},
		Steps: []ci.Step{{ID: "job", Outputs: map[string]string{"ref": "ref"}}},
	}
	release := func(image string) string { return fmt.Sprintf("release: { workflow: %s, image: %q }", path, image) }
	for keys, want := range map[string]string{
		release("${{ vars.host }}/${{ steps.job.outputs.ref }}"): "",
		release("${{ steps.job.outputs.image }}"):                "step job has no output image",
		release("${{ vars.OTHER }}"):                             "workflow CI does not read it",
		release("a:1") + "\nverify: ci":                          "which only release can name",
		"release: ci\nbuild: .":                                  "build cannot add a step to CI",
	} {
		text := []byte("service: api\ndeploy: { port: 80 }\n" + keys)
		errs := LintService(text, Options{File: ServicePath}, map[string]*ci.Workflow{path: w, "ci": w}).Errors()
		if (want == "") != (len(errs) == 0) || !strings.Contains(fmt.Sprint(errs), want) {
			t.Errorf("%s: got %v, want %q", keys, errs, want)
		}
	}
	if _, _, err := extend(w, "job", []byte("[]"), Options{}); ci.KindOf(err) != ci.Invalid {
		t.Errorf("an upload: %v", err)
	}
}
