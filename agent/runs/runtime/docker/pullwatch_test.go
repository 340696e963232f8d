package docker

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestPullWatch(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		message func(second int) string
		stalls  bool
	}{
		"no answer": {func(int) string { return "" }, true},
		"slow download": {func(second int) string {
			return fmt.Sprintf(`{"id":"a","status":"Downloading","progressDetail":{"current":%d}}`, second/60)
		}, false},
		"stalled download beside a queued layer": {func(int) string {
			return `{"id":"a","status":"Downloading","progressDetail":{"current":7}} {"id":"b","status":"Waiting"}`
		}, true},
		"queued behind other pulls": {func(int) string { return `{"id":"a","status":"Waiting"}` }, false},
		"slow disk":                 {func(int) string { return `{"id":"a","status":"Extracting"}` }, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				ctx, watch, stop := watchPull(t.Context())
				defer stop()
				for second := range 600 {
					err := watch.follow(strings.NewReader(c.message(second)))
					if err != nil {
						t.Fatal(err)
					}
					time.Sleep(time.Second)
				}
				if (ctx.Err() != nil) != c.stalls {
					t.Errorf("after 10 minutes: %v", ctx.Err())
				}
			})
		})
	}
}
