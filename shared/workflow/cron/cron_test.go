package cron_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/workflow/cron"
)

func TestNext(t *testing.T) {
	for _, c := range []struct{ expr, zone, from, want string }{
		{"0 3 * * 1-5", "", "2026-01-02T03:00:00Z", "2026-01-05T03:00:00Z 2026-01-06T03:00:00Z"},
		{"*/20 * * * *", "", "2026-01-01T23:39:59Z", "2026-01-01T23:40:00Z 2026-01-02T00:00:00Z"},
		{"0 9 * * mon", "Asia/Tokyo", "2026-01-01T00:00:00Z", "2026-01-05T00:00:00Z"},
		{"@monthly", "", "2026-01-31T00:00:00Z", "2026-02-01T00:00:00Z 2026-03-01T00:00:00Z"},
		{"0 0 29 2 *", "", "2026-01-01T00:00:00Z", "2028-02-29T00:00:00Z"},
		{"0 0 13 * 5", "", "2026-01-08T00:00:00Z", "2026-01-09T00:00:00Z 2026-01-13T00:00:00Z"},
		{"0 0 * * 1/2", "", "2026-01-01T00:00:00Z", "2026-01-02T00:00:00Z 2026-01-05T00:00:00Z 2026-01-07T00:00:00Z"},
		{"0 0 * * 2,wed/4", "", "2026-01-01T00:00:00Z", "2026-01-06T00:00:00Z 2026-01-07T00:00:00Z 2026-01-13T00:00:00Z"},
		{"30 2 * * *", "America/New_York", "2026-03-07T12:00:00Z", "2026-03-08T07:30:00Z 2026-03-09T06:30:00Z"},
		// Berlin skips 02:30 on 29 March and repeats it on 25 October: one run on each day.
		{"30 2 * * *", "Europe/Berlin", "2026-03-28T12:00:00Z", "2026-03-29T01:30:00Z 2026-03-30T00:30:00Z"},
		{"30 2 * * *", "Europe/Berlin", "2026-10-24T12:00:00Z", "2026-10-25T01:30:00Z 2026-10-26T01:30:00Z"},
	} {
		zone, err := cron.Zone(c.zone)
		if err != nil {
			t.Fatal(err)
		}
		s, err := cron.Parse(c.expr, zone, "")
		if err != nil {
			t.Fatal(err)
		}
		at, _ := time.Parse(time.RFC3339, c.from)
		for want := range strings.FieldsSeq(c.want) {
			if at = s.Next(at); at.UTC().Format(time.RFC3339) != want {
				t.Errorf("%s in %q: got %s, want %s", c.expr, c.zone, at.UTC(), want)
			}
		}
	}
}

func TestHashSpreadsSchedules(t *testing.T) {
	minutes, start := map[int]bool{}, time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for i := range 100 {
		s, err := cron.Parse("H/30 3 * * *", time.UTC, fmt.Sprint("workflow ", i))
		if err != nil {
			t.Fatal(err)
		}
		first := s.Next(start)
		if second := s.Next(first); first.Hour() != 3 || second.Sub(first) != 30*time.Minute {
			t.Fatalf("fires at %s and %s", first, second)
		}
		minutes[first.Minute()] = true
	}
	if len(minutes) < 20 {
		t.Errorf("100 workflows share %d minutes", len(minutes))
	}
}

func TestInvalid(t *testing.T) {
	for _, expr := range []string{"", "* * * *", "* * * * * *", "60 * * * *", "0,99 * * * *", "*/0 * * * *", "0 0 30 2 *", "0 0 L * *", "x * * * *", "5-1 * * * *", "@reboot"} {
		if _, err := cron.Parse(expr, time.UTC, ""); err == nil {
			t.Errorf("%q was accepted", expr)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("H/5 1-3,7 */2 JAN sun")
	f.Add("0 22-2/3 ? November-FEB fri-Monday")
	f.Fuzz(func(t *testing.T, expr string) {
		now := time.Date(2026, 3, 29, 0, 59, 30, 0, time.UTC)
		if s, err := cron.Parse(cron.Normalize(expr), time.UTC, "seed"); err == nil && !s.Next(now).After(now) {
			t.Errorf("%q has no next time", expr)
		}
	})
}

func TestNormalize(t *testing.T) {
	for expr, want := range map[string]string{
		"@midnight":                 "@daily",
		" @Annually":                "@yearly",
		"@HOURLY":                   "@hourly",
		"H 3 * * FRI-SUN":           "H 3 * * 5,6,0",
		"0 3 * * sat-mon,Wed":       "0 3 * * 6,0,1,3",
		"0 3 * * Tues-Friday":       "0 3 * * 2-5",
		"0 22-4/2 * * *":            "0 22,0,2,4 * * *",
		"0 0 1 NOV-February ?":      "0 0 1 11,12,1,2 *",
		"0 0 ? * MON":               "0 0 * * 1",
		"H/15  9-17 * JAN mon-fri ": "H/15  9-17 * JAN mon-fri ",
		"0 0 * * 7-2":               "0 0 * * 7-2",
	} {
		got := cron.Normalize(expr)
		if _, err := cron.Parse(got, time.UTC, ""); got != want || err != nil {
			t.Errorf("%q became %q, want %q: %v", expr, got, want, err)
		}
	}
	for _, expr := range []string{
		"@reboot", "? * * * *", "0 25-2 * * *", "0 0 * 11-0 *", "0 0 * * 9-1", "0 0 * * 5-1/0", "0 0 * * Moonday", "5-1 * * * *",
	} {
		if _, err := cron.Parse(cron.Normalize(expr), time.UTC, ""); err == nil {
			t.Errorf("%q was accepted as %q", expr, cron.Normalize(expr))
		}
	}
}
