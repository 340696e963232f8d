package notify

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

func TestFailureIsQuoted(t *testing.T) {
	t.Parallel()
	const line = "not ok 1 <!channel> ``` *b*"
	quoted, _ := json.Marshal(line)
	at := time.Unix(1000, 0)
	for name, c := range map[string]struct {
		target   int
		finished time.Time
		err      error
		want     string
	}{
		"webhook":           {finished: at, want: `"line":1,"text":` + string(quoted) + `,"url":"https://ci.test/runs/old/steps/unit?attempt=2#L1"`},
		"Slack":             {target: 1, finished: at, want: `[{"text":` + string(quoted) + `,"type":"text"}],"type":"rich_text_preformatted"`},
		"a later failure":   {finished: at.Add(time.Second)},
		"an unreadable log": {finished: at, err: ci.Errorf(ci.Unavailable, "no bucket")},
	} {
		b := newBed(t)
		targets := []ci.NotifyTarget{{Kind: ci.NotifyWebhook, Address: b.url, Secret: "standard"}, {Kind: ci.NotifySlack, Secret: "slack/ci"}}
		b.archived = &ci.Run{ID: "old", Workflow: &ci.Workflow{Notify: targets}, Steps: []*ci.StepRun{{
			ID: "unit", State: ci.StepFailed, FinishedAt: c.finished, Attempts: []*ci.Attempt{{Number: 2, Fence: 1, State: ci.AttemptFailed}},
		}}}
		b.cfg.ReadLog = func(context.Context, *ci.Run, string, *ci.Attempt, int64, int) ([]logpath.Record, int64, error) {
			return []logpath.Record{{Stream: logpath.Stdout, Data: []byte(line)}}, 1, c.err
		}
		s := New(b.cfg)
		n := &ci.Notification{Run: "old", Target: c.target, Event: ci.NotifyRunFinished, At: at}
		err := s.deliver(t.Context(), n, &state.RecordNotification{Matched: true})
		s.client.CloseIdleConnections()
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		body := b.requests()[0].body
		if !strings.Contains(body, c.want) || strings.Count(body, "not ok") != strings.Count(c.want, "not ok") {
			t.Errorf("%s: %s", name, body)
		}
	}
}
