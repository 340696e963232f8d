package runview

import (
	"testing"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestShellCommandNamesAQuotedStep(t *testing.T) {
	t.Parallel()
	lines := []*pb.ExcerptLine{{Text: "error"}}
	for name, c := range map[string]struct {
		second *pb.Step
		want   string
	}{
		"a quoted step":  {&pb.Step{Id: "b", Debuggable: true, Excerpt: &pb.LogExcerpt{Lines: lines}}, "run/b"},
		"a quoted child": {&pb.Step{Id: "b", Excerpt: &pb.LogExcerpt{Lines: lines, Run: "child", Step: "c", Debuggable: true}}, "child/c"},
		"a quoted build": {&pb.Step{Id: "b", Excerpt: &pb.LogExcerpt{Lines: lines}}, "run/a"},
	} {
		got := ShellCommand(&pb.Run{Id: "run", Steps: []*pb.Step{{Id: "a", Debuggable: true}, c.second}})
		if got != "slipway step shell "+c.want {
			t.Errorf("%s: got %q", name, got)
		}
	}
}
