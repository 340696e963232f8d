package submit

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

func TestTextInputOfAnActionsWorkflowEndsProtection(t *testing.T) {
	w, problems := actions.Parse([]byte(`
on: { workflow_dispatch: { inputs: { text: {}, pick: { type: choice, options: [a, b] } } } }
jobs: { a: { runs-on: ubuntu-latest, steps: [run: "echo ${{ inputs.text }} ${{ inputs.pick }}"] } }`), spec.Options{}, nil)
	if w == nil {
		t.Fatal(problems)
	}
	for _, c := range []struct {
		input string
		admin bool
		want  ci.Trust
	}{{"text", false, ci.TrustMember}, {"text", true, ci.TrustProtected}, {"pick", false, ci.TrustProtected}} {
		b := newBed(t)
		req := b.request(workflow)
		req.Workflow, req.Params, req.Admin = w, map[string]string{c.input: "b"}, c.admin
		if r := b.run(req); r.Trust != c.want {
			t.Errorf("%+v: the run is %s", c, r.Trust)
		}
	}
}
