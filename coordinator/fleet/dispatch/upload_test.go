package dispatch

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestUploadToRepeat(t *testing.T) {
	t.Parallel()
	steps := &ci.Upload{Digest: "d", Steps: []string{"deploy"}}
	current := &ci.Agent{Capabilities: ci.Capabilities()}
	for name, c := range map[string]struct {
		upload *ci.Upload
		number int
		agent  *ci.Agent
		want   bool
	}{
		"retry":         {steps, 2, current, true},
		"first attempt": {steps, 1, current, false},
		"no upload":     {nil, 2, current, false},
		"empty upload":  {&ci.Upload{Digest: "d"}, 2, current, false},
		"older agent":   {steps, 2, &ci.Agent{}, false},
	} {
		got := uploadToRepeat(&ci.Step{Upload: c.upload}, &ci.Attempt{Number: c.number}, c.agent)
		if (got != nil) != c.want {
			t.Errorf("%s: got %v, want an upload: %v", name, got, c.want)
		}
	}
}
