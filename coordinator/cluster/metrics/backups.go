package metrics

import (
	"time"

	"github.com/slipway-ci/slipway/coordinator/data/backupstatus"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/metric"
)

var (
	backupLabels = []string{"tenant", "environment", "service", "volume"}
	backupFailed = metric.NewGauge("slipway_backup_failed", "1 if a volume's last scheduled backup or trial restore failed and no good one followed.",
		backupLabels...)
	backupOverdue = metric.NewGauge("slipway_backup_overdue", "1 if a volume's scheduled backup is more than an hour late, or its WAL two minutes.",
		backupLabels...)
	backupAge = metric.NewGauge("slipway_backup_age_seconds", "Age of the last good backup of a volume with a schedule.",
		backupLabels...)
	backupBytes = metric.NewGauge("slipway_backup_bytes", "Stored size of a tenant's backups, and its quota.", "tenant", "state")
)

func backups(v *state.View, t totals) {
	now := time.Now()
	for _, s := range v.Services() {
		for _, status := range backupstatus.Of(v, s.Key) {
			labels := []string{string(s.Tenant), s.Key.Environment, status.Volume.Key.Service, status.Volume.Name}
			t.add(backupFailed, one(status.Failure(now) != "" || status.Refuted != nil), labels...)
			t.add(backupOverdue, one(status.Overdue(now)), labels...)
			if status.Good != nil {
				t.oldest(backupAge, now.Sub(status.Good.RecoveryPoint()), labels...)
			}
		}
	}
	for _, tenant := range v.Tenants() {
		if used, quota := state.DataOf(v).Usage(tenant.ID); used > 0 {
			t.add(backupBytes, float64(used), string(tenant.ID), "used")
			t.add(backupBytes, float64(quota), string(tenant.ID), "quota")
		}
	}
}
