package decide

import (
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestCheckHead(t *testing.T) {
	t.Parallel()
	const commit = "0123456789abcdef0123456789abcdef01234567"
	written := time.Unix(1000, 0)
	before, after := written.Add(-time.Second), written.Add(time.Second)
	own, fork := &ci.PullHead{LastComment: 5}, &ci.PullHead{LastComment: 5, Fork: true}
	for name, tt := range map[string]struct {
		pull     *ci.PullHead
		line     string
		timeline Timeline
		refusal  string
	}{
		"a newer comment":              {own, "/merge", Timeline{Comment: 6}, ""},
		"no record of the push":        {own, "/merge", Timeline{}, "may have moved"},
		"an earlier push":              {own, "/skip a b", Timeline{AfterPush: true}, ""},
		"a later retarget":             {own, "/merge", Timeline{AfterPush: true, Retargeted: after}, "base branch"},
		"a withdrawal":                 {own, "/merge Cancel", Timeline{}, ""},
		"a pause":                      {own, "/merge pause now", Timeline{}, ""},
		"a rollback":                   {own, "/rollback prod", Timeline{Merged: after}, ""},
		"a fork's first digits":        {fork, "/merge " + commit[:12], Timeline{}, "may have moved"},
		"a fork's full commit":         {fork, "/merge " + commit, Timeline{}, ""},
		"an approval needs more proof": {fork, "/ok-to-test", Timeline{AfterPush: true}, "may have moved"},
		"a promotion before the merge": {&ci.PullHead{Closed: true}, "/promote prod", Timeline{Merged: after}, "was merged after"},
		"a promotion after the merge":  {&ci.PullHead{Closed: true}, "/promote prod", Timeline{Merged: before}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tt.timeline.Written = written
			err := CheckHead(&ci.Head{Commit: commit, Pull: tt.pull}, Commands(tt.line)[0], tt.timeline)
			if (err == nil) != (tt.refusal == "") || (err != nil && !strings.Contains(err.Error(), tt.refusal)) {
				t.Errorf("got %v, want %q", err, tt.refusal)
			}
		})
	}
}
