package stepinputs

import (
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

func TestLocateInputs(t *testing.T) {
	t.Parallel()
	old, latest := []ci.Artifact{{Path: "a", SHA256: "1"}}, []ci.Artifact{{Path: "a", SHA256: "2"}}
	r := &ci.Run{ID: "r", Tenant: "t", Steps: []*ci.StepRun{
		{ID: "retried", State: ci.StepPassed, Attempts: []*ci.Attempt{{Number: 1, Artifacts: old}, {Number: 2, Fence: 9, Artifacts: latest}}},
		{ID: "empty", State: ci.StepPassed, Attempts: []*ci.Attempt{{Number: 1, Artifacts: old}, {Number: 2}}},
		{ID: "skipped", State: ci.StepSkipped, Attempts: []*ci.Attempt{{Number: 1, Artifacts: old}}},
	}}
	inputs := []ci.Input{{Step: "retried"}, {Step: "empty"}, {Step: "skipped"}}
	want := slices.Clone(inputs)
	want[0].LogPath, want[0].Digest = "s3://b/c/t/t/r/r/retried/2-9", logpath.ArtifactDigest(latest)
	if got := Locate("s3://b/c", r, inputs); !slices.Equal(got, want) || inputs[0].LogPath != "" {
		t.Errorf("got %+v, want %+v; the workflow has %+v", got, want, inputs)
	}
}
