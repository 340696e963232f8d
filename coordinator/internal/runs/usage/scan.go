package usage

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	maxDays     = 400
	maxWarnings = 10
	// recordWithin is how long a query waits for the latest runs to be recorded.
	recordWithin    = 8 * time.Second
	parallelTenants = 8
)

// Query selects summaries.
type Query struct {
	Visible func(ci.TenantID) bool
	// Since is a length such as 24h, 30d or 2w, or a date.
	Since    string
	Workflow string
}

const dayLength = 24 * time.Hour

// daysSince counts the UTC days that a period touches, including today. It returns less than 1 for an invalid period.
func daysSince(since string, now time.Time) int {
	for unit, days := range map[string]int{"d": 1, "w": 7} {
		number, found := strings.CutSuffix(since, unit)
		if found {
			count, _ := strconv.ParseInt(number, 10, 16) // out of range after an error
			return int(count) * days
		}
	}
	first, err := time.Parse(time.DateOnly, since)
	if err != nil {
		length, _ := time.ParseDuration(since) // 0 after an error
		if length <= 0 {
			return 0
		}
		first = now.Add(-length).Truncate(dayLength)
	}
	return 1 + int(now.Truncate(dayLength).Sub(first)/dayLength)
}

// period returns the UTC days from since to today.
func period(since string, now time.Time) ([]string, error) {
	since = cmp.Or(since, "30d")
	today := now.UTC().Truncate(dayLength)
	count := daysSince(since, now)
	if count < 1 || count > maxDays {
		return nil, ci.FieldErrorf(ci.Invalid, "since", "%.40q is not a period of 1 to %d days; give a length such as 24h, 30d or 2w, or the first day as YYYY-MM-DD", since, maxDays)
	}
	days := make([]string, count)
	for i := range days {
		days[i] = dayOf(today.AddDate(0, 0, i+1-count))
	}
	return days, nil
}

// scan records the latest runs of the visible tenants, and then calls visit for each of their summaries
// from a day on, one call at a time. The warnings name all that it knows to be missing.
func (h *History) scan(ctx context.Context, q Query, from string, visit func(day string, s summary) error) (warnings []string, _ error) {
	var mu sync.Mutex
	warn := func(texts ...string) {
		mu.Lock()
		defer mu.Unlock()
		warnings = append(warnings, texts...)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelTenants)
	recording, cancel := context.WithTimeout(ctx, recordWithin)
	defer cancel()
	for name, runs := range runsByTenant(h.cfg.View()) {
		if !q.Visible(name) {
			continue
		}
		g.Go(func() error {
			if h.archiveUnread(name) {
				warn(fmt.Sprintf("the leader is still reading the archive of tenant %s, so older runs may be missing", name))
			}
			t := h.tenant(name)
			err := t.record(recording, runs, changedRuns)
			if err != nil {
				h.wakeLoop()
				warn(fmt.Sprintf("some runs of tenant %s are not recorded yet (%v); try again", name, err))
			}
			return t.scan(ctx, from, warn, func(day string, s summary) error {
				mu.Lock()
				defer mu.Unlock()
				return visit(day, s)
			})
		})
	}
	err := g.Wait()
	if err != nil {
		return nil, ci.Errorf(ci.Unavailable, "cannot read the usage history: %w", err)
	}
	slices.Sort(warnings)
	return abridge(warnings), nil
}

func (t *tenant) scan(ctx context.Context, from string, warn func(...string), visit func(string, summary) error) error {
	known, err := t.loadCheckpoint(ctx) // before the listing, which then has at least these entries
	if err != nil {
		return err
	}
	days, err := t.list(ctx, "", from)
	if err != nil {
		return err
	}
	var mu sync.Mutex
	found := map[string]int{}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for day, objects := range days {
		g.Go(func() error {
			s, err := t.summary(ctx, day, objects)
			if err != nil {
				return err
			}
			warn(s.warnings...)
			mu.Lock()
			found[day] = s.entries
			mu.Unlock()
			return visit(day, s.summary)
		})
	}
	err = g.Wait()
	warn(known.warnings(t.tenant, from, found)...)
	return err
}

func abridge(warnings []string) []string {
	if len(warnings) <= maxWarnings {
		return warnings
	}
	return append(warnings[:maxWarnings], "there are more warnings")
}
