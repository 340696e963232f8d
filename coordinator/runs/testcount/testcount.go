// Package testcount counts tests for the API, and through it the CLI and the pages, and for the reports on a forge.
package testcount

import (
	"github.com/slipway-ci/slipway/coordinator/runs/results"
	"github.com/slipway-ci/slipway/coordinator/runs/shardplan"
	"github.com/slipway-ci/slipway/shared/runs/testreport"
)

// Totals counts executions. A flaky one also counts as passed or failed.
type Totals struct{ Passed, Failed, Skipped, Flaky, Missing int32 }

// Of counts the tests of reports, and those that shards have left without a result.
// latest is the result of a run: it leaves out the attempts that a later one has replaced.
func Of(reports []*results.Report, flaky func(*results.Report, *testreport.Test) bool, shares []shardplan.Share) (latest, all Totals) {
	for _, share := range shares {
		if share.Outcome == shardplan.Missing {
			latest.Missing += int32(len(share.Absent))
		}
	}
	all = latest
	for _, r := range reports {
		for i := range r.Tests {
			test := &r.Tests[i]
			unstable := flaky(r, test)
			all.add(test, unstable)
			if r.Latest() {
				latest.add(test, unstable)
			}
		}
	}
	return latest, all
}

func (t *Totals) add(test *testreport.Test, flaky bool) {
	if flaky {
		t.Flaky++
	}
	switch test.Result {
	case testreport.Failed:
		t.Failed++
	case testreport.Skipped:
		t.Skipped++
	default:
		t.Passed++
	}
}
