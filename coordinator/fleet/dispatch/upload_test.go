package dispatch

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestUploadToRepeat(t *testing.T) {
	t.Parallel()
	steps := &ci.Upload{Digest: "d", Steps: []string{"deploy"}}
	for name, c := range map[string]struct {
		upload *ci.Upload
		number int
		want   bool
	}{
		"retry":         {steps, 2, true},
		"first attempt": {steps, 1, false},
		"no upload":     {nil, 2, false},
		"empty upload":  {&ci.Upload{Digest: "d"}, 2, false},
	} {
		got := uploadToRepeat(&ci.Step{Upload: c.upload}, &ci.Attempt{Number: c.number})
		if (got != nil) != c.want {
			t.Errorf("%s: got %v, want an upload: %v", name, got, c.want)
		}
	}
}
