package report

import (
	"context"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Explain renders one run as a results comment does: its steps, its failed tests and the excerpts of its logs.
// complete is false while the run, a log or a report is unavailable.
func (r *Reporter) Explain(ctx context.Context, tenant ci.TenantID, run ci.RunID) (markdown string, complete bool) {
	g := gatherer{cfg: &r.cfg, view: r.cfg.Store.View(), repo: &ci.Repo{Tenant: tenant}, logs: maxLogs}
	results, err := g.results(ctx, []ci.Check{{Run: run}})
	if err != nil || results[0].run == nil {
		return "", err == nil
	}
	return section(results[0]), g.missing == nil
}
