package backups

import (
	"cmp"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/data/backupstatus"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// retryAfter is the pause after a scheduled backup has failed.
	retryAfter = 15 * time.Minute
	// retryBaseAfter replaces it while a continuous backup archives no WAL.
	retryBaseAfter = time.Minute
	// trialInterval is how often a backup is restored on trial. After a failure, it is trialRetry.
	trialInterval, trialRetry = 7 * day, time.Hour
	day                       = 24 * time.Hour
	// blockedPoll is how often a scheduled backup checks whether it can start.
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

// passed reports whether the deadline of a deletion has passed, and otherwise wakes the loop then.
func (s *step) passed(v *state.View, deadline, now time.Time) bool {
	left := deadline.Sub(v.Clock().Settled(now))
	if left > 0 {
		s.wakeAt(now.Add(left))
	}
	return left <= 0
}

func (s *step) wakeAt(at time.Time) {
	if s.wake.IsZero() || at.Before(s.wake) {
		s.wake = at
	}
}

// plan decides what one key's volumes need next.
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
		s.trial(v, service.VolumeRef{Key: key, Name: name}, now)
	}
	s.volumes(v, key, now)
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
	pause := retryAfter
	if status.Policy.Continuous {
		s.wakeAt(now.Add(time.Minute)) // the WAL may stall or grow
		if !status.Good.Archiving() {
			pause = retryBaseAfter
		}
	}
	if status.Failed != nil && status.Default {
		pause = max(pause, defaultRetryFactor*status.Failed.FinishedAt.Sub(status.Failed.StartedAt))
	}
	if status.Failed != nil {
		at = slices.MaxFunc([]time.Time{at, v.Clock().Past(status.Failed.FinishedAt, now).Add(pause)}, time.Time.Compare)
	}
	op := &state.StartBackup{Volume: status.Volume, Scheduled: true}
	_, obstacle := state.DataOf(v).PlanStart(op)
	replacing := state.DataOf(v).Replacing(status.Volume.Key) != nil
	// The locks of a dump would hold up the owner's migration, and every query behind that.
	rollingOut := obstacle == nil && (v.Service(status.Volume.Key).Target != 0 || v.Service(status.Volume.Key.Owner()).Target != 0)
	switch {
	case status.Running != nil:
	case now.Before(at):
		s.wakeAt(at)
	case replacing, now.Sub(at) < backupstatus.StartWithin && (obstacle != nil || rollingOut):
		s.wakeAt(now.Add(blockedPoll))
	case status.Default && mustWait(v, status):
		s.wakeAt(now.Add(blockedPoll))
	default:
		s.ops = append(s.ops, op)
		s.wakeAt(now.Add(blockedPoll)) // another volume's backup may take its turn
	}
}

// trial restores the newest backup of a volume on trial: the first one, one each week, and
// the first of another kind of data. One that has failed is tried again after a day.
func (s *step) trial(v *state.View, ref service.VolumeRef, now time.Time) {
	data := state.DataOf(v)
	newest := data.LastGood(v.ServiceOwner(ref.Key.Service), ref)
	if newest == nil || newest.Verified() || data.Replacing(ref.Key) != nil {
		return
	}
	var due time.Time
	notBefore := func(last time.Time, pause time.Duration) {
		at := v.Clock().Past(last, now).Add(pause)
		if at.After(due) {
			due = at
		}
	}
	failed := false // a newer backup's trial
	for _, t := range data.Transfers(ref) {
		alike := t.Format == newest.Format && t.Origin == newest.Origin
		switch {
		case t.Kind == service.TransferVerify && t.State.Active():
			return
		case t.Kind == service.TransferVerify && t.State == service.TransferFailed:
			failed = true
			notBefore(t.FinishedAt, trialRetry)
		case t == newest && t.Trial != nil:
			notBefore(t.Trial.At, day)
		case t.Verified() && alike && !failed:
			notBefore(t.Trial.At, trialInterval)
		}
	}
	_, obstacle := data.PlanTrial(newest)
	switch {
	case now.Before(due):
		s.wakeAt(due)
	case obstacle != nil:
		s.wakeAt(now.Add(backupstatus.StartWithin))
	default:
		s.ops = append(s.ops, &state.StartTrial{Backup: newest.ID})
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
	status := backupstatus.At(v, ref)
	if status == nil {
		return service.MaxKeptBackups
	}
	policy := status.Policy
	if status.Default {
		return keptByDefault(v, v.ServiceOwner(ref.Key.Service))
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
	others := map[service.TransferKind]*int{}
	settled := v.Clock().Settled(now)
	protected := data.Protected(ref, settled)
	window := time.Duration(scheduled) * day // of a continuous backup, which can take several base backups in a day
	for _, t := range data.Transfers(ref) {
		left := &failures
		switch {
		case t.State.Active() || t.State == service.TransferDeleting:
			continue
		case t.Good() && t.Scheduled:
			left = &scheduled
		case t.Good():
			left = &manual
		case t.Kind != "":
			others[t.Kind] = cmp.Or(others[t.Kind], new(keptRecords))
			left = others[t.Kind]
		case !t.IsBackup():
			left = &restores
		}
		*left--
		stale := !t.Good() && (settled.Sub(t.FinishedAt) > recordLife || ref.Key.Sandbox != "" && v.Service(ref.Key) == nil)
		needed := protected[t.ID] != "" || (t.WAL != nil && settled.Sub(t.WAL.Until) < window)
		if (*left < 0 || stale) && !needed && data.Reader(t) == nil && data.Trial(t) == nil {
			s.ops = append(s.ops, &state.DeleteTransfer{ID: t.ID, Expired: true})
		} else if !t.Good() {
			s.wakeAt(t.FinishedAt.Add(now.Sub(settled) + recordLife + time.Second))
		}
	}
}
