package usage

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	maxDays   = 400
	dayLength = 24 * time.Hour
)

// period is a range of whole UTC days, which is all that the summaries can resolve.
type period struct {
	days []string // oldest first; at least one
	// open is set if the period includes today. It then also has the later days, on which a fast clock ends attempts.
	open bool
	// widened is the requested length, such as 12h, if it began within the first day.
	widened string
}

func (p period) contains(day string) bool {
	return day >= p.days[0] && (p.open || day <= p.days[len(p.days)-1])
}

func (p period) warnings() []string {
	if p.widened == "" {
		return nil
	}
	return []string{fmt.Sprintf("usage is kept in whole UTC days, so the period begins with %s and is longer than %s", p.days[0], p.widened)}
}

// parsePeriod returns the days from since to until, or to today if that is earlier.
func parsePeriod(since, until string, now time.Time) (period, error) {
	since = cmp.Or(since, "30d")
	today := now.UTC().Truncate(dayLength)
	start := parseStart(since, now)
	first := start.Truncate(dayLength)
	if first.After(today) || today.Sub(first) >= maxDays*dayLength {
		return period{}, ci.FieldErrorf(ci.Invalid, "since", "%.40q is not a period of 1 to %d days; give a length such as 24h, 30d or 2w, or the first day as YYYY-MM-DD", since, maxDays)
	}
	last, ok := parseDay(cmp.Or(until, dayOf(today)), today)
	widened := !start.Equal(first)
	switch {
	case !ok:
		return period{}, ci.FieldErrorf(ci.Invalid, "until", "cannot end the period at %.40q: usage is kept in whole UTC days; give the last day as YYYY-MM-DD or yesterday", until)
	case widened && until != "":
		return period{}, ci.FieldErrorf(ci.Invalid, "since", "cannot begin the period %.40s ago: usage is kept in whole UTC days; give the first day as YYYY-MM-DD or yesterday", since)
	case last.Before(first):
		return period{}, ci.FieldErrorf(ci.Invalid, "until", "the period would end on %s, before it begins on %s; give an earlier first day with since", dayOf(last), dayOf(first))
	}
	p := period{open: !last.Before(today)}
	if p.open {
		last = today
	}
	if widened {
		p.widened = since
	}
	for day := first; !day.After(last); day = day.Add(dayLength) {
		p.days = append(p.days, dayOf(day))
	}
	return p, nil
}

// parseStart returns when a period begins, or the zero time for invalid text. Days and weeks include today.
func parseStart(since string, now time.Time) time.Time {
	today := now.UTC().Truncate(dayLength)
	day, ok := parseDay(since, today)
	if ok {
		return day
	}
	for unit, days := range map[string]int{"d": 1, "w": 7} {
		number, found := strings.CutSuffix(since, unit)
		if found {
			count, _ := strconv.ParseInt(number, 10, 16) // out of range after an error
			return today.AddDate(0, 0, 1-int(count)*days)
		}
	}
	length, _ := time.ParseDuration(since) // 0 after an error
	if length <= 0 {
		return time.Time{}
	}
	return now.UTC().Add(-length)
}

func parseDay(text string, today time.Time) (day time.Time, ok bool) {
	if text == "yesterday" {
		return today.Add(-dayLength), true
	}
	day, err := time.Parse(time.DateOnly, text)
	return day, err == nil
}
