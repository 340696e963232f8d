package runview

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestUnquotedFailuresAreCounted(t *testing.T) {
	t.Parallel()
	quoted := &pb.Step{Id: "a", State: "failed", Excerpt: &pb.LogExcerpt{Lines: []*pb.ExcerptLine{{Text: "error"}}}}
	failed := &pb.Step{Id: "b", State: "failed"}
	for name, c := range map[string]struct {
		steps []*pb.Step
		want  string
	}{
		"beyond the limit": {[]*pb.Step{quoted, failed, {Id: "c", State: "timed_out"}}, "2 (read their logs, as in slipway logs run/b)\n"},
		"all are quoted":   {[]*pb.Step{quoted, {Id: "c", State: "passed"}}, ""},
		"none is quoted":   {[]*pb.Step{failed}, ""},
	} {
		var out strings.Builder
		PrintExcerpts(&out, render.Style(false), &pb.Run{Id: "run", Steps: c.steps})
		_, got, _ := strings.Cut(out.String(), "without an excerpt: ")
		if got != c.want {
			t.Errorf("%s: got %q", name, out.String())
		}
	}
}
