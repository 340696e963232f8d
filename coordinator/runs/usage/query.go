package usage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Row has the figures of a group of attempts.
type Row struct {
	Key Key
	Figures
	// CacheSaved estimates the seconds that tool caches have saved. It is nil if no step allows an estimate.
	CacheSaved *float64
}

func (r *Row) addCacheSaved(seconds float64) {
	if r.CacheSaved == nil {
		r.CacheSaved = new(0.0)
	}
	*r.CacheSaved += seconds
}

// Report is the usage of a period.
type Report struct {
	Total    Row
	Rows     []*Row // most slot time first
	Dates    []string
	Days     []Row // one for each of Dates
	Warnings []string
}

// Usage adds up the attempts that ended in a period.
func (h *History) Usage(ctx context.Context, q Query, by string) (*Report, error) {
	source := by
	switch {
	case !slices.Contains(groupings, by):
		return nil, ci.FieldErrorf(ci.Invalid, "by", "cannot group by %.40q; use tenant, workflow, step or agent", by)
	case q.Workflow != "" && by == ByAgent:
		return nil, ci.FieldErrorf(ci.Invalid, "workflow", "the usage of agents is not kept for each workflow; leave out the workflow")
	case q.Workflow != "" && by == ByTenant:
		source = ByWorkflow
	}
	p, err := parsePeriod(q.Since, q.Until, time.Now())
	if err != nil {
		return nil, err
	}
	dates := p.days
	report := &Report{Dates: dates, Days: make([]Row, len(dates))}
	rows := table[Row]{}
	caches := table[cacheUse]{}
	report.Warnings, err = h.scan(ctx, q, p, func(day string, s summary) error {
		i, _ := slices.BinarySearch(dates, day)
		daily := &report.Days[min(i, len(dates)-1)] // a clock that is ahead can end an attempt tomorrow
		return errors.Join(
			eachRow(s[source], q.Workflow, func(k Key, f *Figures) {
				rows.at(k.group(by)).add(f)
				daily.add(f)
			}),
			eachRow(s[cachesTable], q.Workflow, func(k Key, c *cacheUse) { caches.at(k).add(c) }),
		)
	})
	if err != nil {
		return nil, err
	}
	for k, c := range caches {
		seconds, known := c.saved()
		if known {
			report.Total.addCacheSaved(seconds)
		}
		if known && by != ByAgent {
			rows.at(k.group(by)).addCacheSaved(seconds)
		}
	}
	for i := range report.Days {
		report.Total.add(&report.Days[i].Figures)
	}
	for k, row := range rows {
		row.Key = k
		report.Rows = append(report.Rows, row)
	}
	slices.SortFunc(report.Rows, func(a, b *Row) int {
		if a.Slot != b.Slot {
			return cmp.Compare(b.Slot, a.Slot)
		}
		return a.Key.compare(b.Key)
	})
	return report, nil
}

// FlakyTest is a test that flaked in FlakyRuns of the Runs that executed its step.
type FlakyTest struct {
	Key             Key
	Suite, Name     string
	FlakyRuns, Runs int
	LastRun         ci.RunID
}

// Flaky ranks the flaky tests whose suite or name contains text. Names from reports that may hold
// secrets are left out in the tenants for which hidesUnmasked is true.
func (h *History) Flaky(ctx context.Context, q Query, text string, hidesUnmasked func(ci.TenantID) bool) (tests []FlakyTest, warnings []string, _ error) {
	p, err := parsePeriod(q.Since, q.Until, time.Now())
	if err != nil {
		return nil, nil, err
	}
	steps := table[flakiness]{}
	incomplete := 0
	hidden := false
	warnings, err = h.scan(ctx, q, p, func(_ string, s summary) error {
		return eachRow(s[testsTable], q.Workflow, func(k Key, f *flakiness) {
			step := steps.at(k)
			step.Runs += f.Runs
			incomplete += f.Incomplete
			for name, n := range f.Tests {
				if name.Unmasked && hidesUnmasked(k.Tenant) {
					hidden = true
					continue
				}
				step.addTest(testName{Suite: name.Suite, Name: name.Name}, n)
			}
		})
	})
	if err != nil {
		return nil, nil, err
	}
	if incomplete > 0 {
		warnings = append(warnings, fmt.Sprintf("tests may be missing; steps with an unreadable report or more than %d flaky tests: %d", maxFlakes, incomplete))
	}
	if hidden {
		warnings = append(warnings, "some tests are hidden from viewers: their step receives secrets, and its agent did not mask its reports")
	}
	for k, step := range steps {
		for name, n := range step.Tests {
			if strings.Contains(strings.ToLower(name.Suite+" "+name.Name), strings.ToLower(text)) {
				tests = append(tests, FlakyTest{Key: k, Suite: name.Suite, Name: name.Name, FlakyRuns: n.Runs, Runs: step.Runs, LastRun: n.Last})
			}
		}
	}
	slices.SortFunc(tests, func(a, b FlakyTest) int {
		return cmp.Or(b.FlakyRuns-a.FlakyRuns, a.Runs-b.Runs, a.Key.compare(b.Key), cmp.Compare(a.Suite, b.Suite), cmp.Compare(a.Name, b.Name))
	})
	return tests, warnings, nil
}
