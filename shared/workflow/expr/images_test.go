package expr

import (
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestTemplatedClusterImageRequiresTheRegistry(t *testing.T) {
	t.Parallel()
	const template = "${{ params.image }}"
	for _, s := range []ci.Step{{Image: template}, {Image: "a:1", Services: []ci.StepService{{ID: "db", Image: template}}}} {
		s.ID, s.Executor = "s", ci.ExecutorDocker
		w := &ci.Workflow{Params: []ci.Param{{Name: "image", Type: ci.ParamString}}, Steps: []ci.Step{s}}
		for image, want := range map[string]bool{ci.RegistryHost + "/t/a:1": true, "b:1": false} {
			rendered := RenderImages(&ci.Run{Workflow: w, Params: map[string]string{"image": image}}, s)
			if got := slices.Contains(rendered.Requires(), ci.CapRegistry); got != want {
				t.Errorf("%s in %+v: requires %v", image, s, rendered.Requires())
			}
		}
	}
}
