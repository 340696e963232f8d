package supervisor

import (
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/internal/runs/stepshell"
)

func TestDebugRunEnds(t *testing.T) {
	t.Parallel()
	start := time.Unix(1000, 0)
	debug := stepshell.Config{Debug: true}
	for name, c := range map[string]struct {
		use   *shellUse
		after time.Duration
		want  string
	}{
		"awaiting its client": {&shellUse{server: debug}, debugAttachWait - 1, ""},
		"never attached":      {&shellUse{server: debug}, debugAttachWait, "no shell"},
		"in use":              {&shellUse{server: debug, open: 1, active: start.Add(time.Hour)}, time.Hour + debugIdleLimit - 1, ""},
		"idle":                {&shellUse{server: debug, open: 1, active: start}, debugIdleLimit, "idle"},
		"left":                {&shellUse{server: debug, active: start}, 0, "closed"},
		"an ordinary step":    {&shellUse{active: start}, time.Hour, ""},
	} {
		c.use.started = start
		o := c.use.verdict(start.Add(c.after))
		if (o == nil) != (c.want == "") || (o != nil && !strings.Contains(o.Message, c.want)) {
			t.Errorf("%s: got %+v, want %q", name, o, c.want)
		}
	}
}
