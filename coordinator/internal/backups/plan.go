package backups

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/internal/backupstatus"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// retryAfter is the pause after a scheduled backup has failed.
	retryAfter = 15 * time.Minute
	// startWithin is how long a scheduled backup waits for a rollout or a host before it counts as failed.
	startWithin = 5 * time.Minute
	// blockedPoll is how often it checks meanwhile.
	blockedPoll = 10 * time.Second

	// keptManual is how many manual backups a volume keeps, and keptRecords how many failures and restores.
	keptManual, keptRecords = 10, 5
	// recordLife is how long failures and restores are listed.
	recordLife = 30 * 24 * time.Hour
)

// step is what a key needs next, apart from the work on its transfers.
type step struct {
	// ops lack their IDs and keys.
	ops     []state.Op
	overdue []backupstatus.Status
	wake    time.Time
}

func (s *step) wakeAt(at time.Time) {
	if s.wake.IsZero() || at.Before(s.wake) {
		s.wake = at
	}
}

// plan decides the scheduled backups, the seeds and the retention of one key's volumes.
func plan(v *state.View, key service.Key, now time.Time) (s step) {
	for _, status := range backupstatus.Of(v, key.Owner()) {
		if status.Volume.Key == key {
			s.schedule(v, &status, now)
		}
	}
	s.seed(v, key)
	data := state.DataOf(v)
	var names []string
	for _, t := range data.TransfersOf(key) {
		names = append(names, t.Volume.Name)
	}
	for _, name := range slices.Compact(names) {
		s.expire(v, service.VolumeRef{Key: key, Name: name}, now)
	}
	for _, volume := range v.VolumesOf(key) {
		if a := v.Agent(volume.Agent); state.Discarded(volume) && (a == nil || a.State == ci.AgentGone) &&
			v.Volume(key, volume.Name) == volume {
			s.ops = append(s.ops, &state.DeleteVolume{Key: key, Volume: volume.Name})
		} else if state.Discarded(volume) {
			s.wakeAt(now.Add(time.Minute)) // its host may be removed
		}
	}
	return s
}

// schedule starts a backup that is due. Ticks that were missed during an outage cause one backup.
func (s *step) schedule(v *state.View, status *backupstatus.Status, now time.Time) {
	if status.Due.IsZero() {
		return
	}
	if status.Overdue(now) {
		s.overdue = append(s.overdue, *status)
	}
	at := status.Due
	if status.Failed != nil {
		at = slices.MaxFunc([]time.Time{at, status.Failed.FinishedAt.Add(retryAfter)}, time.Time.Compare)
	}
	_, obstacle := state.DataOf(v).PlanBackup(status.Volume)
	restoring := slices.ContainsFunc(state.DataOf(v).Transfers(status.Volume), func(t *service.Transfer) bool {
		return !t.IsBackup() && t.State.Active()
	})
	switch holder := v.Service(status.Volume.Key); {
	case status.Running != nil:
	case now.Before(at):
		s.wakeAt(at)
	case restoring, now.Sub(at) < startWithin && (obstacle != nil || holder.Target != 0):
		s.wakeAt(now.Add(blockedPoll))
	default:
		s.ops = append(s.ops, &state.StartBackup{Volume: status.Volume, Scheduled: true})
	}
}

// seed restores the volumes of a sandbox that is rolling out, once for each deployment.
func (s *step) seed(v *state.View, key service.Key) {
	sandbox, data := v.Service(key), state.DataOf(v)
	if sandbox == nil || sandbox.Target == 0 {
		return
	}
	target := v.Deployment(key, sandbox.Target)
	for _, ref := range data.Unseeded(target) {
		var last *service.Transfer
		if all := data.Transfers(ref); len(all) > 0 {
			last = all[0]
		}
		switch {
		case last != nil && last.State.Active():
		case last != nil && last.State == service.TransferFailed && last.Deployment == target.Number &&
			!last.StartedAt.Before(target.StartedAt):
			s.ops = append(s.ops, seedFailure(target, last.Error))
			return
		default:
			s.ops = append(s.ops, &state.StartRestore{Volume: ref, Backup: data.Seed(target, ref.Name).ID})
		}
	}
}

func seedFailure(d *service.Deployment, reason string) state.Op {
	reason = "cannot start from a backup of " + d.Config.DataFrom + ": " + reason
	return &state.EndDeployment{Key: d.Key, Number: d.Number, Phase: service.PhaseFailed, Reason: reason}
}

// keptScheduled returns how many scheduled backups a volume keeps. Without a schedule, as after a service's removal,
// all stay. A rollback passes fewer gates than a deployment, so it does not lower the number.
func keptScheduled(v *state.View, ref service.VolumeRef) int {
	policy := state.DataOf(v).Policy(ref)
	if policy == nil {
		return service.MaxKeptBackups
	}
	for _, d := range v.Deployments(ref.Key.Owner()) {
		if p := d.Config.Backup(policy.Name, policy.Database); p != nil && d.Kind == service.KindDeploy &&
			d.Phase == service.PhaseSucceeded {
			return max(p.Keep, policy.Keep)
		}
	}
	return policy.Keep
}

// expire deletes the backups beyond the newest ones to keep. Only complete backups count, so failures never
// displace one, and age alone deletes none.
func (s *step) expire(v *state.View, ref service.VolumeRef, now time.Time) {
	data := state.DataOf(v)
	scheduled, manual, failures, restores := keptScheduled(v, ref), keptManual, keptRecords, keptRecords
	for _, t := range data.Transfers(ref) {
		left := &failures
		switch {
		case t.State.Active() || t.State == service.TransferDeleting:
			continue
		case t.Good() && t.Scheduled:
			left = &scheduled
		case t.Good():
			left = &manual
		case !t.IsBackup():
			left = &restores
		}
		*left--
		stale := !t.Good() && (now.Sub(t.FinishedAt) > recordLife || ref.Key.Sandbox != "" && v.Service(ref.Key) == nil)
		if (*left < 0 || stale) && data.Reader(t) == nil {
			s.ops = append(s.ops, &state.DeleteTransfer{ID: t.ID, Expired: true})
		} else if !t.Good() {
			s.wakeAt(t.FinishedAt.Add(recordLife + time.Second))
		}
	}
}
