package render

import (
	"fmt"
	"math"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Ago says how long ago t was, in one unit.
func Ago(t *timestamppb.Timestamp, now time.Time) string {
	if t == nil {
		return "-"
	}
	return Duration(now.Sub(t.AsTime())) + " ago"
}

// Span says how long something took, or has taken by now.
func Span(from, to *timestamppb.Timestamp, now time.Time) string {
	if from == nil {
		return "-"
	}
	if to != nil {
		now = to.AsTime()
	}
	return Duration(now.Sub(from.AsTime()))
}

// Duration formats d in at most two units, such as 1.5s or 3m05s.
func Duration(d time.Duration) string {
	switch d = max(d, 0); {
	case d < 10*time.Second:
		return fmt.Sprintf("%.1fs", d.Seconds())
	case d < time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm%02ds", int(d.Minutes()), int(d.Seconds())%60)
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh%02dm", int(d.Hours()), int(d.Minutes())%60)
	default:
		return fmt.Sprintf("%dd", int(d.Hours())/24)
	}
}

// Size is ci.Size for the fields of the API that count bytes in a double.
func Size(n float64) string { return ci.Size(int64(math.Round(n))) }

// Expiry says when something ends.
func Expiry(at *timestamppb.Timestamp, over bool) string {
	switch {
	case at == nil:
		return "no expiry"
	case over:
		return "expired"
	default:
		return "until " + at.AsTime().Local().Format(time.DateTime)
	}
}
