package usage

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	maxWarnings = 10
	// recordWithin is how long a query waits for the latest runs to be recorded.
	recordWithin    = 8 * time.Second
	parallelTenants = 8
)

// Query selects summaries.
type Query struct {
	Visible func(ci.TenantID) bool
	// Since is a length such as 24h, 30d or 2w, or a date.
	Since string
	// Until is the last day to include. The default is today.
	Until    string
	Workflow string
}

// scan records the latest runs of the visible tenants, and then calls visit for each of their summaries
// of a period, one call at a time. The warnings name all that it knows to be missing.
func (h *History) scan(ctx context.Context, q Query, p period, visit func(day string, s summary) error) (warnings []string, _ error) {
	warnings = p.warnings()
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
			return t.scan(ctx, p, warn, func(day string, s summary) error {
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

func (t *tenant) scan(ctx context.Context, p period, warn func(...string), visit func(string, summary) error) error {
	known, err := t.loadCheckpoint(ctx) // before the listing, which then has at least these entries
	if err != nil {
		return err
	}
	days, err := t.list(ctx, "", p.days[0])
	if err != nil {
		return err
	}
	var mu sync.Mutex
	found := map[string]int{}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for day, objects := range days {
		if !p.contains(day) {
			continue
		}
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
	warn(known.warnings(t.tenant, p.contains, found)...)
	return err
}

func abridge(warnings []string) []string {
	if len(warnings) <= maxWarnings {
		return warnings
	}
	return append(warnings[:maxWarnings], "there are more warnings")
}
