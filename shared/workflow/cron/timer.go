package cron

import (
	"fmt"
	"strings"
	"time"
)

// MinInterval is the shortest interval of @every.
const MinInterval = 5 * time.Second

// Timer is a Schedule, or a fixed interval.
type Timer struct {
	schedule Schedule
	every    time.Duration
}

// ParseTimer reads what Parse reads, or "@every DURATION". An interval ignores the time zone.
func ParseTimer(expr, timezone, seed string) (Timer, error) {
	if text, ok := strings.CutPrefix(strings.TrimSpace(expr), "@every"); ok {
		every, err := time.ParseDuration(strings.TrimSpace(text))
		if err != nil || every < MinInterval || every > 24*time.Hour || every%time.Second != 0 {
			return Timer{}, fmt.Errorf("@every needs whole seconds from %s to 24h, as in @every 30s", MinInterval)
		}
		return Timer{every: every}, nil
	}
	zone, err := Zone(timezone)
	if err != nil {
		return Timer{}, err
	}
	schedule, err := Parse(expr, zone, seed)
	return Timer{schedule: schedule}, err
}

// Next returns the first tick after t, or the zero time. The ticks of an interval are its multiples
// since the Unix epoch, so they do not depend on when the last one was handled.
func (t Timer) Next(after time.Time) time.Time {
	if t.every == 0 {
		return t.schedule.Next(after)
	}
	seconds := int64(t.every / time.Second)
	return time.Unix((after.Unix()/seconds+1)*seconds, 0).UTC()
}
