package render

import (
	"io"
	"strings"
	"testing"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestText(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("é", 300)
	for _, tt := range []struct{ got, want string }{
		{Text("fix\x1b[8m hidden\x1b[2J\x1b]0;title\x07\r\nok\u202e\u009b"), "fix hidden  ok "},
		{Clip("größer als", 6), "größe…"},
		{Clip("größer", 6), "größer"},
		{Cell(io.Discard, long, 10), long},
		{Count(1, "use") + ", " + Count(0, "use") + ", " + Count(1, "entry") + ", " + Count(2, "entry"), "1 use, 0 uses, 1 entry, 2 entries"},
		{Subject(&pb.ChangeSummary{Subject: "wip", PullRequestTitle: "Add \x1b[31mrefunds"}), "Add refunds"},
		{Subject(&pb.ChangeSummary{Author: "dev", Unverified: true}), "(unverified)"},
		{Subject(&pb.ChangeSummary{Subject: "wip", Unverified: true}), "(unverified) wip"},
		{Subject(nil) + Author(nil), ""},
	} {
		if tt.got != tt.want {
			t.Errorf("got %q, want %q", tt.got, tt.want)
		}
	}
}
