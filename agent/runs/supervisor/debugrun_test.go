package supervisor

import (
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/stepshell"
	"github.com/slipway-ci/slipway/shared/ci"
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

func TestDebugShellAnnouncesAfter(t *testing.T) {
	t.Parallel()
	const pending = "slipway: the command passed; after runs when the shell closes, or now with: sh -e $SLIPWAY_REPORT_DIR/after.sh"
	after := &ci.AfterScript{Run: "collect"}
	for name, c := range map[string]struct {
		after         *ci.AfterScript
		terminal      bool
		failure, want string
	}{
		"passed":        {after: after, want: pending + "\n"},
		"on a terminal": {after: after, terminal: true, want: pending + "\r\n"},
		"failed":        {after: after, failure: "exit code 3", want: string(stepshell.Verdict("exit code 3", false))},
		"without after": {want: string(stepshell.Verdict("", false))},
	} {
		t.Run(name, func(t *testing.T) {
			w := &worker{sup: &Supervisor{}}
			w.entry.Assignment.Step.After = c.after
			stop := w.acceptShells()
			defer stop()
			got := string(w.shells.Load().resultLine(c.failure, c.terminal))
			if got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
