package pipeline

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/median"
	"github.com/slipway-ci/slipway/shared/service"
)

// Period holds the delivery metrics of whole UTC days.
type Period struct {
	Start                          time.Time
	Days                           int
	Deployments, Changes, Failures int
	LeadTimes, Recoveries          []time.Duration
}

// Median returns the median of samples in seconds, or nil without any.
func Median(samples []time.Duration) *float64 {
	if len(samples) == 0 {
		return nil
	}
	return new(median.Of(samples).Seconds())
}

// Order returns a service's pipeline: that of the protected branch, or else of the newest release.
func Order(v *state.View, name string) []string {
	if rules := v.Pipeline(name).Rules; rules != nil {
		return rules.File.Pipeline
	}
	if releases := v.Releases(name); len(releases) > 0 {
		return releases[0].File.Pipeline
	}
	return nil
}

// Production returns the environments that a service's metrics count by default: those of
// the production tier that it has reached, or else the last of its pipeline.
func Production(v *state.View, name string) (list []string) {
	stages := v.Pipeline(name).Stages
	for _, e := range v.Environments() {
		if _, reached := stages[e.Name]; reached && e.Tier == service.TierProduction {
			list = append(list, e.Name)
		}
	}
	if order := Order(v, name); len(list) == 0 && len(order) > 0 {
		return order[len(order)-1:]
	}
	return list
}

// Metrics sums a service's last days, up to and including today, in total and in periods.
// The last period ends today, so the first may be shorter.
func Metrics(v *state.View, name string, environments []string, now time.Time, days, periodDays int) (total Period, periods []Period) {
	const day = 24 * time.Hour
	total = Period{Start: now.UTC().Truncate(day).AddDate(0, 0, 1-days), Days: days}
	for end := days; end > 0; end -= periodDays {
		first := max(end-periodDays, 0)
		periods = append(periods, Period{Start: total.Start.AddDate(0, 0, first), Days: end - first})
	}
	slices.Reverse(periods)
	for _, environment := range environments {
		for _, d := range v.DeliveryDays(service.Key{Environment: environment, Service: name}, total.Start) {
			date, err := time.Parse(time.DateOnly, d.Date)
			age := days - 1 - int(date.Sub(total.Start)/day)
			if err != nil || age < 0 {
				continue
			}
			for _, p := range []*Period{&total, &periods[len(periods)-1-age/periodDays]} {
				p.Deployments, p.Changes, p.Failures = p.Deployments+d.Deployments, p.Changes+d.Changes, p.Failures+d.Failures
				p.LeadTimes, p.Recoveries = append(p.LeadTimes, d.LeadTimes...), append(p.Recoveries, d.Recoveries...)
			}
		}
	}
	return total, periods
}
