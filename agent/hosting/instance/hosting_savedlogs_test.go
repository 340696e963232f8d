package instance

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/service"
)

func saveLines(t *testing.T, a logArchive, key service.Key, id service.InstanceID, process string, at time.Time, texts ...string) {
	t.Helper()
	err := a.save(&service.Assignment{ID: id, Key: key, Tenant: "shop"}, func(emit func(service.LogLine) error) error {
		for i, text := range texts {
			if err := emit(service.LogLine{At: at.Add(time.Duration(i) * time.Minute), Instance: id, Process: process, Text: text}); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestSavedLogsAreSearched(t *testing.T) {
	a, now := logArchive{t.TempDir()}, time.Now()
	older := []service.LogLine{{At: now.Add(-5 * time.Hour), Instance: "old", Text: "order 1"}}
	if err := atomicfile.WriteJSON(filepath.Join(a.dir, logName(apiKey, "shop")+"-old.json"), older, 0o600); err != nil {
		t.Fatal(err)
	}
	saveLines(t, a, apiKey, "web", "", now.Add(-3*time.Hour), "Order 2", "ping", "ORDER 4")
	saveLines(t, a, apiKey, "job", "cleanup", now.Add(-3*time.Hour+time.Second), "order 3")
	saveLines(t, a, apiKey, "silent", "", now)
	for want, q := range map[string]service.LogQuery{
		"[order 1 Order 2 order 3 ORDER 4]": {Tail: 9, Search: "oRder"},
		"[order 3 ORDER 4]":                 {Tail: 2, Search: "order"},
		"[order 3]":                         {Tail: 9, Process: "cleanup"},
		"[order 1 Order 2 ping ORDER 4]":    {Tail: 9, Process: "deploy"},
		"[Order 2 order 3]":                 {Tail: 9, Since: now.Add(-4 * time.Hour), Until: now.Add(-3*time.Hour + time.Second)},
	} {
		s := &logSearch{query: &q, matches: q.Matcher(), positions: map[service.InstanceID]time.Time{}}
		s.saved(t.Context(), a.of(apiKey, "shop", ""))
		s.reduce()
		var got []string
		for _, l := range s.lines {
			got = append(got, l.Text)
		}
		if fmt.Sprint(got) != want || len(s.warnings) > 0 {
			t.Errorf("%+v finds %v, want %s; warnings: %v", q, got, want, s.warnings)
		}
	}
	if own, others := a.of(apiKey, "shop", ""), a.of(apiKey, "bank", ""); len(own) != 3 || len(others) > 0 {
		t.Errorf("the tenant has %d files, and another with the same service name %d", len(own), len(others))
	}
}

func TestSavedLogsExpire(t *testing.T) {
	a, now := logArchive{t.TempDir()}, time.Now()
	quiet := service.Key{Environment: "beta", Service: "quiet"}
	saveLines(t, a, quiet, "only", "", now, "a")
	for i := range 6 {
		saveLines(t, a, apiKey, service.InstanceID(fmt.Sprint(i)), "", now, "a")
		if err := os.Chtimes(a.of(apiKey, "shop", fmt.Sprint(i))[0].path, now, now.Add(time.Duration(i+1)*time.Hour)); err != nil {
			t.Fatal(err)
		}
	}
	a.expire(now, 3*minLogBytes)
	if busy := a.of(apiKey, "shop", ""); len(busy) != 2 || busy[0].instance != "5" || len(a.of(quiet, "shop", "")) != 1 {
		t.Errorf("at the host's limit, the busy service keeps %v and the quiet one %v", busy, a.of(quiet, "shop", ""))
	}
	a.expire(now.Add(logLife+time.Hour), hostLogBytes)
	if len(a.of(apiKey, "shop", "")) != 2 || len(a.of(quiet, "shop", "")) != 0 {
		t.Errorf("after a week there are %v and %v", a.of(apiKey, "shop", ""), a.of(quiet, "shop", ""))
	}
}
