package usage

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestPeriodWithAnEnd(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 3, 2, 1, 0, 0, 0, time.FixedZone("", 2*3600)) // still March 1 in UTC
	for name, tc := range map[string]struct{ since, until, days, refusal string }{
		"yesterday":             {since: "yesterday", until: "yesterday", days: "2026-02-28"},
		"two dates":             {since: "2026-02-26", until: "2026-02-27", days: "2026-02-26 2026-02-27"},
		"length from today":     {since: "3d", until: "yesterday", days: "2026-02-27 2026-02-28"},
		"end in the future":     {since: "2d", until: "9999-12-31", days: "2026-02-28 2026-03-01"},
		"end before the start":  {since: "2026-02-27", until: "2026-02-26", refusal: "before it begins on 2026-02-27"},
		"end before 30 days":    {until: "2026-01-01", refusal: "before it begins on 2026-01-31"},
		"end at a time of day":  {until: "2026-02-28T12:00:00Z", refusal: "whole UTC days"},
		"end some hours ago":    {until: "3h", refusal: "whole UTC days"},
		"start some hours ago":  {since: "36h", until: "yesterday", refusal: "whole UTC days"},
		"day that has not been": {until: "2026-02-30", refusal: "YYYY-MM-DD"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p, err := parsePeriod(tc.since, tc.until, now)
			if strings.Join(p.days, " ") != tc.days || (err != nil) != (tc.refusal != "") {
				t.Fatalf("got %v and %v", p.days, err)
			}
			if err != nil && !strings.Contains(err.Error(), tc.refusal) {
				t.Errorf("the error is %q, want %q", err, tc.refusal)
			}
		})
	}
}

func TestUsageOfOneDay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		h := f.history(f.bucket, f.Store.View)
		f.start(h.Run)
		for day := range 3 {
			advance(dayLength)
			for range 1 << day {
				f.fail(f.create("a"), 0, time.Minute)
			}
		}
		ask := func(since, until, by string) *Report {
			t.Helper()
			report, err := h.Usage(t.Context(), Query{Visible: everything.Visible, Since: since, Until: until}, by)
			f.check(err)
			return report
		}
		for _, by := range groupings {
			r := ask("yesterday", "yesterday", by)
			if r.Total.Attempts != 2 || len(r.Rows) != 1 || r.Rows[0].Attempts != 2 || len(r.Days) != 1 || len(r.Warnings) > 0 {
				t.Errorf("yesterday by %s is %+v", by, r)
			}
		}
		got := ask("30d", "yesterday", ByStep).Total.Attempts
		if got != 3 {
			t.Errorf("until yesterday there are %d attempts, want 3", got)
		}
		hours := ask("12h", "", ByStep)
		if hours.Total.Attempts != 6 || !strings.Contains(strings.Join(hours.Warnings, ""), "longer than 12h") {
			t.Errorf("12 hours are %+v", hours)
		}

		// A loss matters only to the periods that include its day.
		advance(time.Hour)
		for _, key := range f.bucket.Keys() {
			if strings.Contains(key, "/"+dayOf(time.Now())) {
				f.check(f.bucket.Delete(t.Context(), key))
			}
		}
		before, including := ask("30d", "yesterday", ByStep).Warnings, ask("30d", "", ByStep).Warnings
		if len(before) > 0 || len(including) == 0 {
			t.Errorf("the warnings are %q until yesterday, and %q until today", before, including)
		}
	})
}

func TestUntilExcludesAttemptsOfAFastClock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, err := parsePeriod("2d", "yesterday", time.Now())
		open, openErr := parsePeriod("2d", dayOf(time.Now()), time.Now())
		tomorrow := dayOf(time.Now().Add(dayLength))
		if err != nil || openErr != nil || p.contains(tomorrow) || !open.contains(tomorrow) {
			t.Errorf("got %+v, %+v, %v and %v", p, open, err, openErr)
		}
	})
}
