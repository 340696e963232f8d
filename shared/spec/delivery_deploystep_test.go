package spec

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestDeployStep(t *testing.T) {
	t.Parallel()
	const ref = "${{ steps.image.outputs.ref }}"
	parse := func(keys string) (*ci.Workflow, Problems) {
		return Parse([]byte("steps:\n- { id: image, image: 'go:1', run: make, outputs: [ref] }\n- { id: ship, "+keys+" }"), Options{File: "ship.yaml"})
	}
	for keys, want := range map[string]ci.DeployStep{
		"deploy: beta":                       {Environment: "beta"},
		"deploy: beta, image: '" + ref + "'": {Environment: "beta", Image: ref},
		"deploy: { environment: '${{ environment.name }}', image: '" + ref + "', file: ./db.yaml }": {Environment: "${{ environment.name }}", Image: ref, File: "db.yaml"},
	} {
		w, problems := parse(keys)
		if w == nil || *w.Steps[1].Deploy != want || w.Steps[1].OnAgent() {
			t.Errorf("%s: got %+v, %v", keys, w, problems)
		}
	}
	for keys, want := range map[string]string{
		"deploy: Beta":            "invalid environment name",
		"deploy: {}":              "deploy needs an environment",
		"deploy: beta, run: make": "cannot have run",
		"deploy: { environment: beta, file: ../a.yaml }":        "inside the repository",
		"deploy: { environment: beta, image: a }, image: b":     "both on the step and under deploy",
		"deploy: beta, image: '${{ steps.image.outputs.tag }}'": "tag",
	} {
		if w, problems := parse(keys); w != nil || !strings.Contains(problems.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", keys, problems, want)
		}
	}
}
