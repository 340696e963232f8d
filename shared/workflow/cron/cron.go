// Package cron evaluates five-field cron expressions in a time zone. It adds H, a
// value derived from a seed, to the syntax of gronx.
package cron

import (
	"fmt"
	"hash/fnv"
	"regexp"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // coordinators in minimal images have no zone database

	"github.com/adhocore/gronx"
)

// Schedule is a parsed expression.
type Schedule struct {
	expr string
	zone *time.Location
}

// fields lists the fields with the range that H chooses from. Every month has 28 days.
var fields = []struct {
	name      string
	low, size uint32
}{{"minute", 0, 60}, {"hour", 0, 24}, {"day of the month", 1, 28}, {"month", 1, 12}, {"day of the week", 0, 7}}

var aliases = map[string]string{
	"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@weekly": "0 0 * * 0", "@monthly": "0 0 1 * *", "@yearly": "0 0 1 1 *",
}

var (
	item   = regexp.MustCompile(`^(\*|\d{1,2}(-\d{1,2})?)(/\d{1,2})?$`)
	hashed = regexp.MustCompile(`^H(?:/([1-9]\d?))?$`)
	// openWeekdays is a step without an end, such as 1/2.
	openWeekdays = regexp.MustCompile(`(^|,)(0?[0-6])/`)
	// epoch makes validation independent of the clock.
	epoch = time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)
)

const maxLength = 200

// Zone returns the time zone with an IANA name. The empty name is UTC.
func Zone(name string) (*time.Location, error) {
	zone, err := time.LoadLocation(name)
	if err != nil || name == "Local" {
		return nil, fmt.Errorf("%q is not a time zone", name)
	}
	return zone, nil
}

// Parse reads an expression. The seed chooses the value of each H.
func Parse(expr string, zone *time.Location, seed string) (Schedule, error) {
	if len(expr) > maxLength {
		return Schedule{}, fmt.Errorf("the expression has %d bytes, the maximum is %d", len(expr), maxLength)
	}
	if long, ok := aliases[strings.TrimSpace(expr)]; ok {
		expr = long
	}
	parts := strings.Fields(expr)
	if len(parts) > 0 && strings.HasPrefix(parts[0], "@") {
		return Schedule{}, fmt.Errorf("%q is not one of @hourly, @daily, @weekly, @monthly and @yearly", expr)
	}
	if len(parts) != len(fields) {
		return Schedule{}, fmt.Errorf("the expression has %d fields, and needs 5: minute, hour, day of the month, month, day of the week", len(parts))
	}
	segments, err := gronx.Segments("0 " + strings.Join(parts, " ") + " *") // replaces names such as MON
	if err != nil {
		return Schedule{}, err
	}
	checker := &gronx.SegmentChecker{}
	checker.SetRef(epoch)
	for i, f := range fields {
		segments[i+1] = spread(segments[i+1], seed+f.name, f.low, f.size)
		for part := range strings.SplitSeq(segments[i+1], ",") {
			if _, err := checker.CheckDue(part, i+1); err != nil || !item.MatchString(part) {
				return Schedule{}, fmt.Errorf("%q is not a valid %s", parts[i], f.name)
			}
		}
	}
	// Such a step ends on Saturday. gronx would continue to 7, which is Sunday.
	segments[5] = openWeekdays.ReplaceAllString(segments[5], "${1}${2}-6/")
	s := Schedule{expr: strings.Join(segments[:6], " "), zone: zone}
	if s.Next(epoch).IsZero() {
		return Schedule{}, fmt.Errorf("no date matches %q", expr)
	}
	return s, nil
}

// spread replaces H by one value, and H/N by every Nth value from an offset.
func spread(field, seed string, low, size uint32) string {
	m := hashed.FindStringSubmatch(field)
	if m == nil {
		return field
	}
	h := fnv.New32a()
	h.Write([]byte(seed))
	step, err := strconv.Atoi(m[1])
	if err != nil {
		return fmt.Sprint(low + h.Sum32()%size)
	}
	return fmt.Sprintf("%d-%d/%d", low+h.Sum32()%min(uint32(step), size), low+size-1, step)
}

// Next returns the first time after t that matches, or the zero time. It searches in
// local clock readings, so a time that daylight saving repeats matches once, and one
// that it skips matches later by the length of the gap.
func (s Schedule) Next(t time.Time) time.Time {
	for clock := reread(t.In(s.zone), time.UTC); ; {
		var err error
		if clock, err = gronx.NextTickAfter(s.expr, clock.Add(time.Minute), true); err != nil {
			return time.Time{}
		}
		next := reread(clock, s.zone)
		early := clock.Sub(reread(next, time.UTC)) // time.Date resolves a skipped time to either side of the gap
		next = next.Add(max(early, 0))
		if next.After(t) {
			return next
		}
	}
}

// reread returns the time in zone at which a clock shows the same minute as t.
func reread(t time.Time, zone *time.Location) time.Time {
	return time.Date(t.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), 0, 0, zone)
}
