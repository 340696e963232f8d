package runcmd

import (
	"testing"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestReleaseNote(t *testing.T) {
	t.Parallel()
	const released = "service: web\nrelease: {workflow: build, image: 'a:1'}\ndeploy: {}\n"
	for _, tt := range []struct {
		file, argument, workflow, trust string
		want                            bool
	}{
		{released, "", "build", "member", true},
		{released, ".slipway/build.yaml", "Build the image", "member", true},
		{released, "build", "build", "protected", false},
		{released, "test", "test", "member", false},
		{"service: web\ndeploy: {}\n", "", "build", "member", false},
		{"service: [", "", "build", "member", false},
	} {
		if got := releaseNote([]byte(tt.file), tt.argument, &pb.Run{Workflow: tt.workflow, Trust: tt.trust}); (got != "") != tt.want {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}
