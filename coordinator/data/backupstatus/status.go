// Package backupstatus decides whether the scheduled backups of a service are healthy. The
// schedule, the API and the metrics all take the answer from here.
package backupstatus

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/failpoint"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/workflow/cron"
)

const (
	// OverdueAfter is how long after its scheduled time a missing backup is overdue.
	OverdueAfter = time.Hour
	// StartWithin is how long a scheduled backup waits for a rollout or a host before it counts as failed.
	StartWithin = 5 * time.Minute
)

const (
	// stalledAfter is how far the WAL of a continuous backup may lag.
	stalledAfter = 2 * time.Minute
	// minWALBytes is how much WAL follows a base backup at least, before its size causes another.
	minWALBytes = 4 << 30
	// firstAfter is the age of a volume at its first default backup. An earlier one would lack even the initial data for a day.
	firstAfter = 5 * time.Minute
)

// Status is the health of a volume's scheduled backups.
type Status struct {
	Volume service.VolumeRef
	Policy *service.BackupPolicy
	// Good is the newest complete backup. Failed is the newest scheduled one, if it failed and no good one followed.
	Good, Failed, Running *service.Transfer
	// Verified is the newest backup whose trial restore passed. Refuted is a newer one whose trial restore failed.
	Verified, Refuted *service.Transfer
	// Due is when the next backup should start. It is zero while the service is scaled to 0, and a dump or the volume is missing.
	Due time.Time

	// Default says that the service file does not mention this backup. First says that it has not been tried yet.
	Default, First bool
	// Obstacle is why a default backup cannot start, such as the quota. The state records that only for other backups, as Failed.
	Obstacle error
}

// Failure returns why the backup that is due has failed or cannot start, or "".
func (s *Status) Failure(now time.Time) string {
	switch {
	case s.Obstacle != nil && now.Sub(s.Due) > s.grace():
		return s.Obstacle.Error()
	case s.Failed != nil:
		return s.Failed.Error
	}
	return ""
}

// grace returns how long an obstacle may last before it is an error. Only a user can end that of the quota.
func (s *Status) grace() time.Duration {
	if ci.KindOf(s.Obstacle) == ci.Exhausted {
		return 0
	}
	return StartWithin
}

// Overdue reports whether a scheduled backup is missing, and is not simply taking long.
func (s *Status) Overdue(now time.Time) bool {
	if s.stalled(now) {
		return true
	}
	if s.First && s.Obstacle == nil { // after an upgrade, it waits for its turn on the host
		return false
	}
	return !s.Due.IsZero() && now.Sub(s.Due) > OverdueAfter && (s.Running == nil || s.Failed != nil)
}

func (s *Status) stalled(now time.Time) bool {
	return s.Policy.Continuous && s.Good.Archiving() && now.Sub(s.Good.WAL.Until) > stalledAfter && now.Sub(s.Good.FinishedAt) > stalledAfter
}

// Since returns the time from which an overdue backup is missing.
func (s *Status) Since() time.Time {
	if s.Good.Archiving() && s.Good.WAL.Until.Before(s.Due) {
		return s.Good.WAL.Until
	}
	return s.Due
}

// Problem describes a failed or overdue backup, or returns "".
func (s *Status) Problem(now time.Time) string {
	last := "there is no good backup"
	if s.Good != nil {
		last = "the last good one is from " + s.Good.RecoveryPoint().UTC().Format("2006-01-02 15:04 UTC")
	}
	switch {
	case s.Failure(now) != "":
		return fmt.Sprintf("the backup of volume %s failed, and %s: %s", s.Volume, last, s.Failure(now))
	case s.stalled(now):
		return fmt.Sprintf("the continuous backup of volume %s has uploaded no WAL since %s: %s", s.Volume,
			s.Good.WAL.Until.UTC().Format(time.RFC3339), cmp.Or(s.Good.WAL.Error, "the database or its host is down"))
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
	past := func(t time.Time) time.Time { return v.Clock().Past(t, v.Stamp().Wall) }
	for _, p := range current.Config.BackupSchedules() {
		status := Status{Volume: service.VolumeRef{Key: owner, Name: p.Name}, Policy: &p, Due: past(current.FinishedAt)}
		if p.Database {
			status.Volume = service.VolumeRef{Key: owner.Companion(p.Name), Name: service.DatabaseVolume}
		}
		for _, t := range state.DataOf(v).Transfers(status.Volume) {
			if status.Good != nil || !t.IsBackup() || t.Tenant != s.Tenant { // the name may have had another owner
				continue
			}
			switch {
			case t.Good() && p.Continuous && t.WAL == nil:
			case t.Good():
				status.Good, status.Due = t, nextBackup(&p, status.Volume, past(t.StartedAt))
			case t.Scheduled && t.State.Active():
				status.Running = t
			case t.Scheduled && t.State == service.TransferFailed && status.Failed == nil:
				status.Failed = t
			}
		}
		status.Verified, status.Refuted = Trials(v, s.Tenant, status.Volume)
		if p.Continuous && status.Good != nil && needsBase(v, status.Good) {
			status.Due = slices.MinFunc([]time.Time{status.Due, status.Good.WAL.Until}, time.Time.Compare)
		}
		if len(p.Dump) > 0 && s.Replicas(current) == 0 {
			status.Due = time.Time{}
		}
		if current.Config.Backup(p.Name, p.Database) == nil {
			status.describeDefault(v)
		}
		list = append(list, status)
	}
	return list
}

// describeDefault completes the status of a backup that the service file does not mention.
func (s *Status) describeDefault(v *state.View) {
	data := state.DataOf(v)
	s.Default = true
	s.First = !slices.ContainsFunc(data.Transfers(s.Volume), func(t *service.Transfer) bool { return t.Scheduled })
	volume := v.Volume(s.Volume.Key, s.Volume.Name)
	if volume == nil || volume.Deleting {
		s.Due = time.Time{}
		return
	}
	if s.Good == nil {
		s.Due = v.Clock().Past(volume.CreatedAt, v.Stamp().Wall).Add(firstDelay())
	}
	if s.Running == nil {
		_, s.Obstacle = data.PlanStart(&state.StartBackup{Volume: s.Volume, Scheduled: true})
	}
}

// firstDelay returns firstAfter, unless a test has replaced it.
func firstDelay() time.Duration {
	replaced, err := time.ParseDuration(failpoint.Value("FIRST_BACKUP"))
	if err != nil {
		return firstAfter
	}
	return replaced
}

// At returns the status of one volume, or nil if it has no schedule.
func At(v *state.View, ref service.VolumeRef) *Status {
	all := Of(v, ref.Key.Owner())
	if i := slices.IndexFunc(all, func(s Status) bool { return s.Volume == ref }); i >= 0 {
		return &all[i]
	}
	return nil
}

// Trials returns Status.Verified and Status.Refuted of a volume, which needs no schedule.
func Trials(v *state.View, tenant ci.TenantID, ref service.VolumeRef) (verified, refuted *service.Transfer) {
	for _, t := range state.DataOf(v).Transfers(ref) {
		switch {
		case !t.Good() || t.Tenant != tenant || t.Trial == nil:
		case t.Verified():
			return t, refuted
		case refuted == nil:
			refuted = t
		}
	}
	return nil, refuted
}

// needsBase reports whether a base backup must be followed early: its WAL has
// ended or would take long to replay, or the database has another image.
func needsBase(v *state.View, base *service.Transfer) bool {
	s := v.Service(base.Volume.Key)
	newImage := s != nil && state.DataOf(v).Image(s.Key, s.Current) != base.Image
	return !base.Archiving() || newImage || int64(base.WAL.End-base.WAL.Start) > max(minWALBytes, base.Progress.Bytes)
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
