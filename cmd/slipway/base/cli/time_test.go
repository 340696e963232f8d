package cli

import (
	"testing"
	"time"
)

func TestParseTime(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 1, 20, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"15m":                  "2026-01-20T10:45:00Z",
		"7d":                   "2026-01-13T11:00:00Z",
		"2w":                   "2026-01-06T11:00:00Z",
		"2026-01-02":           "2026-01-01T23:00:00Z",
		"2026-01-02T15:04:05Z": "2026-01-02T15:04:05Z",
	} {
		at, err := ParseTime("--since", text, now)
		got := at.AsTime().Format(time.RFC3339)
		if err != nil || got != want {
			t.Errorf("%s: got %s, %v; want %s", text, got, err, want)
		}
	}
	for _, text := range []string{"7", "d", "-1d", "-1h", "99999999d", "2026-02-30", "yesterday"} {
		_, err := ParseTime("--since", text, now)
		if err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}
