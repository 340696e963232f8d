package metrics

import (
	"cmp"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

var (
	repoLinks      = metric.NewGauge("slipway_repo_links", "Linked repositories.", "forge")
	linkErrors     = metric.NewGauge("slipway_repo_links_failing", "Linked repositories that cannot be read, or to which statuses cannot be reported.", "forge", "operation")
	deliveries     = metric.NewGauge("slipway_deliveries_pending", "Webhook deliveries that the leader has not processed.", "forge")
	oldestDelivery = metric.NewGauge("slipway_deliveries_oldest_seconds", "Age of the oldest unprocessed delivery.", "forge")
	reports        = metric.NewGauge("slipway_reports_pending", "Commit statuses and pull request comments that the forge lacks.", "forge")
	oldestReport   = metric.NewGauge("slipway_reports_oldest_seconds", "Age of the oldest unsent status or comment.", "forge")
	mergeDepth     = metric.NewGauge("slipway_merge_queue_depth", "Pull requests in merge queues.", "tenant")
	oldestMerge    = metric.NewGauge("slipway_merge_queue_oldest_seconds", "How long the oldest pull request has been in a merge queue.", "tenant")
)

// plainGit is the forge label of a repository without a forge.
const plainGit = "git"

func (m *Metrics) forges(v *state.View, t totals) {
	now, queues := m.cfg.Now(), map[string]bool{}
	for _, r := range v.Repos() {
		forge := cmp.Or(r.Forge, plainGit)
		t.add(repoLinks, 1, forge)
		t.add(linkErrors, one(r.ReadError != ""), forge, "read")
		t.add(linkErrors, one(r.ReportError != ""), forge, "report")

		pending := v.PendingDeliveries(r.ID)
		t.add(deliveries, float64(len(pending)), forge)
		t.oldest(oldestDelivery, 0, forge)
		if len(pending) > 0 {
			t.oldest(oldestDelivery, time.Since(pending[0].At), forge)
		}
		unsent := v.Reports(r.ID)
		t.add(reports, float64(len(unsent)), forge)
		t.oldest(oldestReport, 0, forge)
		if len(unsent) > 0 {
			t.oldest(oldestReport, now.Sub(unsent[0].Changed), forge)
		}

		// All links to a repository share its queue, which counts for the first.
		if key := policy.RepoKey(r); r.Forge != "" && !queues[key] {
			queues[key] = true
			mergeQueue(t, string(r.Tenant), v.Pulls(r))
		}
	}
}

func mergeQueue(t totals, tenant string, pulls []*policy.Pull) {
	t.add(mergeDepth, 0, tenant)
	for _, p := range pulls {
		if p.State == policy.PullQueued || p.State.Active() {
			t.add(mergeDepth, 1, tenant)
			t.oldest(oldestMerge, time.Since(p.QueuedAt), tenant)
		}
	}
}
