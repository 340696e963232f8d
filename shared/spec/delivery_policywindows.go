package spec

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

var (
	policyWindowKindKeys = keySet{what: "an entry of windows", known: words(`allow deny`)}
	policyWindowKeys     = keySet{what: "a window", known: words(`rrule days start end from to tz reason`)}

	policyClock = regexp.MustCompile(`^([01]?\d|2[0-4]):([0-5]\d)$`)
)

// windows reads one entry of promote.windows.
func (p policyParser) windows(n *yaml.Node, out *policy.Promote) {
	m := p.mapping(n, policyWindowKindKeys)
	if m != nil && len(m.keys) == 0 {
		p.errorf(n, codeMissing, "", "an entry of windows needs allow or deny")
	}
	if s := p.section(m, "allow", policyWindowKeys); s != nil {
		out.Allow = append(out.Allow, p.window(s))
	}
	if s := p.section(m, "deny", policyWindowKeys); s != nil {
		out.Freezes = append(out.Freezes, p.window(s))
	}
}

func (p policyParser) zone(m *mapping) (string, *time.Location) {
	n := m.at("tz")
	if n == nil {
		return "", time.UTC
	}
	name, ok := p.line(n, "tz")
	zone, err := time.LoadLocation(name)
	if err != nil || name == "Local" {
		if ok {
			p.errorf(n, codeValue, "use an IANA name, as in Europe/Berlin", "unknown time zone %s", short(name))
		}
		return "", time.UTC
	}
	return name, zone
}

func (p policyParser) window(m *mapping) (w policy.Window) {
	before := p.errors
	var zone *time.Location
	w.Zone, zone = p.zone(m)
	if n := m.at("reason"); n != nil {
		w.Reason, _ = p.line(n, "reason")
	}
	w.From, w.To = p.instant(m, "from", zone), p.instant(m, "to", zone)
	if !w.From.IsZero() && !w.To.IsZero() && !w.To.After(w.From) {
		p.errorf(m.at("to"), codeValue, "", "to must be after from")
	}
	if m.has("rrule") || m.has("days") || m.has("start") || m.has("end") {
		w.Recurs = p.recurrence(m)
	} else if p.errors == before && len(m.keys) == len(m.list) && !m.has("from") && !m.has("to") {
		p.errorf(m.node, codeMissing, "", "a window needs days, rrule, start and end, or from and to")
	}
	return w
}

// instant reads a date or a time. A date in `to` includes that day.
func (p policyParser) instant(m *mapping, key string, zone *time.Location) time.Time {
	n := m.at(key)
	if n == nil {
		return time.Time{}
	}
	text := strings.Replace(n.Value, " ", "T", 1)
	for _, layout := range []string{time.DateOnly, "2006-01-02T15:04", "2006-01-02T15:04:05", "2006-01-02T15:04Z07:00", time.RFC3339} {
		if t, err := time.ParseInLocation(layout, text, zone); err == nil && t.Year() >= 2000 && t.Year() < 9000 {
			if key == "to" && layout == time.DateOnly {
				t = t.AddDate(0, 0, 1)
			}
			return t.UTC()
		}
	}
	p.errorf(n, codeValue, `as in 2026-12-20 or "2026-12-20 18:00"`, "%s must be a date or a time, not %s", key, kindName(n))
	return time.Time{}
}

// clock reads a time of day, in minutes.
func (p policyParser) clock(m *mapping, key string) int {
	n := m.at(key)
	if n == nil {
		return 0
	}
	if match := policyClock.FindStringSubmatch(n.Value); match != nil {
		hour, _ := strconv.Atoi(match[1])
		minute, _ := strconv.Atoi(match[2])
		if hour < 24 || minute == 0 && key == "end" {
			return hour%24*60 + minute
		}
	}
	p.errorf(n, codeValue, `use the 24-hour clock, as in "09:00"`, "%s must be a time of day, not %s", key, kindName(n))
	return -1
}

func (p policyParser) recurrence(m *mapping) *policy.Recurrence {
	r := &policy.Recurrence{Start: p.clock(m, "start"), End: p.clock(m, "end")}
	if r.Start == r.End && r.Start > 0 {
		p.errorf(m.at("end"), codeValue, "remove both for whole days", "start and end are the same")
	}
	if m.has("rrule") && m.has("days") {
		p.errorf(m.keys["days"], codeValue, "", "a window has days or rrule, not both")
	}
	p.selection(m, "days", func(n *yaml.Node, what string) (string, bool) {
		text, ok := p.line(n, what)
		first, last, isRange := strings.Cut(text, "-")
		if !isRange {
			last = first
		}
		from, to := weekdayNamed(first), weekdayNamed(last)
		if from < 0 || to < 0 {
			if ok {
				p.errorf(n, codeValue, "as in [mon, wed] or mon-thu", "%s is not a day of the week", short(text))
			}
			return "", false
		}
		for day := from; day <= from+(to-from+7)%7; day++ {
			r.Weekdays = append(r.Weekdays, policy.Weekday{Day: day % 7})
		}
		return text, true
	})
	if n := m.at("rrule"); n != nil {
		if text, ok := p.line(n, "rrule"); ok {
			if err := readRRule(text, r); err != nil {
				p.errorf(n, codeValue, `as in "FREQ=WEEKLY;BYDAY=MO,TU"`, "rrule: %s", err)
			}
		}
	}
	return r
}

// weekdayNamed accepts an English name or its first two or more letters. It returns -1 for other text.
func weekdayNamed(name string) time.Weekday {
	name = strings.ToLower(strings.TrimSpace(name))
	for day := time.Sunday; day <= time.Saturday; day++ {
		if len(name) >= 2 && strings.HasPrefix(strings.ToLower(day.String()), name) {
			return day
		}
	}
	return -1
}

// readRRule reads the rules of RFC 5545 that select days without a start date.
func readRRule(text string, r *policy.Recurrence) error {
	var freq string
	var seen []string
	for part := range strings.SplitSeq(strings.TrimPrefix(strings.ToUpper(strings.Trim(text, "; ")), "RRULE:"), ";") {
		key, value, _ := strings.Cut(strings.ReplaceAll(part, " ", ""), "=")
		if slices.Contains(seen, key) {
			return fmt.Errorf("%s occurs twice", key)
		}
		seen = append(seen, key)
		var err error
		switch {
		case key == "FREQ":
			freq = value
		case key == "INTERVAL" && value == "1", key == "WKST":
		case key == "BYDAY":
			r.Weekdays, err = rruleWeekdays(value)
		case key == "BYMONTHDAY":
			r.MonthDays, err = rruleNumbers(value, -31, 31)
		case key == "BYMONTH":
			r.Months, err = rruleNumbers(value, 1, 12)
		default:
			return fmt.Errorf("%s is not supported; use FREQ, BYDAY, BYMONTHDAY and BYMONTH", short(part))
		}
		if err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	numbered := slices.ContainsFunc(r.Weekdays, func(w policy.Weekday) bool { return w.Nth != 0 })
	switch {
	case !slices.Contains(words(`DAILY WEEKLY MONTHLY YEARLY`), freq):
		return fmt.Errorf("FREQ must be DAILY, WEEKLY, MONTHLY or YEARLY, not %q", short(freq))
	case freq != "DAILY" && len(r.Weekdays)+len(r.MonthDays) == 0, freq == "YEARLY" && len(r.Months) == 0:
		return fmt.Errorf("FREQ=%s does not say which days: add BYDAY or BYMONTHDAY, and BYMONTH for YEARLY", freq)
	case numbered && (freq == "DAILY" || freq == "WEEKLY"):
		return fmt.Errorf("FREQ=%s cannot have a numbered BYDAY", freq)
	}
	return nil
}

func rruleWeekdays(list string) (days []policy.Weekday, _ error) {
	for item := range strings.SplitSeq(list, ",") {
		cut := max(0, len(item)-2)
		w := policy.Weekday{Day: weekdayNamed(item[cut:])}
		if cut > 0 {
			nth, err := rruleNumbers(item[:cut], -5, 5)
			if err != nil {
				w.Day = -1
			} else {
				w.Nth = nth[0]
			}
		}
		if w.Day < 0 {
			return nil, fmt.Errorf("%q is not a day such as MO or -1FR", item)
		}
		days = append(days, w)
	}
	return days, nil
}

func rruleNumbers(list string, low, high int) (numbers []int, _ error) {
	for item := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(item)
		if err != nil || n == 0 || n < low || n > high {
			return nil, fmt.Errorf("%q is not a number from %d to %d, other than 0", item, low, high)
		}
		numbers = append(numbers, n)
	}
	return numbers, nil
}
