// Package backupstatus decides whether the scheduled backups of a service are healthy. The
// schedule, the API and the metrics all take the answer from here.
package backupstatus

import (
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/cron"
	"github.com/slipway-ci/slipway/shared/service"
)

// OverdueAfter is how long after its scheduled time a missing backup is overdue.
const OverdueAfter = time.Hour

// Status is the health of a volume's scheduled backups.
type Status struct {
	Volume service.VolumeRef
	Policy *service.BackupPolicy
	// Good is the newest complete backup. Failed is the newest scheduled one, if it failed and no good one followed.
	Good, Failed, Running *service.Transfer
	// Due is when the next backup should start. It is zero while a dump is paused, because the service is scaled to 0.
	Due time.Time
}

// Overdue reports whether a scheduled backup is missing, and is not simply taking long.
func (s *Status) Overdue(now time.Time) bool {
	return !s.Due.IsZero() && now.Sub(s.Due) > OverdueAfter && (s.Running == nil || s.Failed != nil)
}

// Problem describes a failed or overdue backup, or returns "".
func (s *Status) Problem(now time.Time) string {
	last := "there is no good backup"
	if s.Good != nil {
		last = "the last good one is from " + s.Good.StartedAt.UTC().Format("2006-01-02 15:04 UTC")
	}
	switch {
	case s.Failed != nil:
		return fmt.Sprintf("the backup of volume %s failed, and %s: %s", s.Volume, last, s.Failed.Error)
	case s.Overdue(now):
		return fmt.Sprintf("the backup of volume %s is overdue, and %s", s.Volume, last)
	}
	return ""
}

// Of returns the status of each scheduled backup of a service and its databases.
func Of(v *state.View, owner service.Key) (list []Status) {
	s := v.Service(owner)
	if s == nil || s.Current == 0 || s.Removing || owner.Sandbox != "" {
		return nil
	}
	current := v.Deployment(owner, s.Current)
	for _, p := range current.Config.Backups {
		status := Status{Volume: service.VolumeRef{Key: owner, Name: p.Name}, Policy: &p, Due: current.FinishedAt}
		if p.Database {
			status.Volume = service.VolumeRef{Key: owner.Companion(p.Name), Name: service.DatabaseVolume}
		}
		for _, t := range state.DataOf(v).Transfers(status.Volume) {
			if status.Good != nil || !t.IsBackup() || t.Tenant != s.Tenant { // the name may have had another owner
				continue
			}
			switch {
			case t.Good():
				status.Good, status.Due = t, nextBackup(&p, status.Volume, t.StartedAt)
			case t.Scheduled && t.State.Active():
				status.Running = t
			case t.Scheduled && t.State == service.TransferFailed && status.Failed == nil:
				status.Failed = t
			}
		}
		if len(p.Dump) > 0 && s.Replicas(current) == 0 {
			status.Due = time.Time{}
		}
		list = append(list, status)
	}
	return list
}

// nextBackup returns the first scheduled time after another. The parser has checked the schedule.
func nextBackup(p *service.BackupPolicy, ref service.VolumeRef, after time.Time) time.Time {
	zone, err := cron.Zone(p.TZ)
	if err != nil {
		zone = time.UTC
	}
	schedule, err := cron.Parse(p.Cron(), zone, ref.String())
	if err != nil {
		return after.Add(24 * time.Hour)
	}
	return schedule.Next(after)
}
