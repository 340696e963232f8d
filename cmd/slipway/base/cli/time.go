package cli

import (
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
)

// ParseTime reads the value of a flag such as --since: a time, a date, or a duration before now, which may be a
// number of days or weeks. A date means its start in the time zone of now. It returns nil for "".
func ParseTime(flag, text string, now time.Time) (*timestamppb.Timestamp, error) {
	if text == "" {
		return nil, nil
	}
	d, err := time.ParseDuration(text)
	if err == nil && d >= 0 {
		return timestamppb.New(now.Add(-d)), nil
	}
	for unit, days := range map[string]int{"d": 1, "w": 7} {
		number, hasUnit := strings.CutSuffix(text, unit)
		n, err := strconv.ParseUint(number, 10, 16)
		if hasUnit && err == nil {
			return timestamppb.New(now.UTC().AddDate(0, 0, -days*int(n))), nil
		}
	}
	for _, layout := range []string{time.RFC3339, time.DateOnly} {
		at, err := time.ParseInLocation(layout, text, now.Location())
		if err == nil {
			return timestamppb.New(at), nil
		}
	}
	return nil, Usagef("invalid %s %q: use a duration such as 15m or 7d, a date such as 2026-01-02, or a time such as 2026-01-02T15:04:05Z", flag, text)
}
