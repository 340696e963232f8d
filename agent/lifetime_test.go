package agent

import (
	"strings"
	"testing"
	"time"
)

func TestLifeIsOver(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		life     Life
		up, idle time.Duration
		steps    int
		want     string
	}{
		"for ever":          {Life{}, 1000 * time.Hour, 1000 * time.Hour, 1000, ""},
		"one step to go":    {Life{Steps: 2}, time.Hour, time.Hour, 1, ""},
		"the last step":     {Life{Steps: 2}, time.Hour, 0, 2, "max_steps"},
		"young":             {Life{Uptime: time.Hour}, time.Minute, time.Minute, 9, ""},
		"old":               {Life{Uptime: time.Hour}, time.Hour, 0, 9, "max_uptime"},
		"idle for a moment": {Life{Idle: time.Minute}, time.Hour, time.Second, 9, ""},
		"idle":              {Life{Idle: time.Minute}, time.Hour, time.Minute, 0, "exit_when_idle"},
	} {
		if got := tc.life.exitReason(tc.up, tc.idle, tc.steps); (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("%s: %q", name, got)
		}
	}
}
