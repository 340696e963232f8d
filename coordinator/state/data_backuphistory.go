package state

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// historyOf returns the history of a mount's current data. If its volume is gone or has started empty, the newest backup knows it.
func (d Data) historyOf(tenant ci.TenantID, ref service.VolumeRef) *service.VolumeHistory {
	volume := d.v.Volume(ref.Key, ref.Name)
	if volume != nil && volume.History != nil {
		return volume.History
	}
	newest := d.LastGood(tenant, ref)
	if newest == nil {
		return nil
	}
	return newest.History
}

// DiscardedAfter returns the time after which a backup has writes that a restore or an undo has discarded, or the zero time.
func (d Data) DiscardedAfter(backup *service.Transfer) time.Time {
	return divergence(d.historyOf(backup.Tenant, backup.Volume), backup)
}

func divergence(history *service.VolumeHistory, backup *service.Transfer) time.Time {
	end := slices.MaxFunc([]time.Time{earliestPoint(backup), backup.RecoveryPoint()}, time.Time.Compare)
	return history.Diverges(backup.StartedAt, end)
}

func earliestPoint(backup *service.Transfer) time.Time {
	if backup.WAL != nil {
		return backup.WAL.From
	}
	return backup.StartedAt
}

// Latest returns the backup that restores the most recent state of a volume's current data, or nil, and the time of that state.
func (d Data) Latest(tenant ci.TenantID, ref service.VolumeRef) (best *service.Transfer, point time.Time) {
	history := d.historyOf(tenant, ref)
	for _, t := range d.Transfers(ref) {
		misdated := best != nil && t.StartedAt.After(best.StartedAt) // best has followed it
		if !t.Good() || t.Tenant != tenant || misdated {
			continue
		}
		reaches := divergence(history, t)
		if reaches.IsZero() {
			reaches = t.RecoveryPoint()
		} else if reaches.Before(earliestPoint(t)) {
			continue
		}
		if best == nil || reaches.After(point) {
			best = t
			point = reaches
		}
	}
	return best, point
}

// restoredHistory returns the history of the volume that a restore has filled.
func restoredHistory(restore, backup *service.Transfer, now time.Time) *service.VolumeHistory {
	point := earliestPoint(backup)
	if restore.Replay {
		end := slices.MinFunc([]time.Time{restore.StartedAt, backup.RecoveryPoint()}, time.Time.Compare)
		if !restore.At.IsZero() {
			end = restore.At
		}
		point = slices.MaxFunc([]time.Time{point, end}, time.Time.Compare)
	}
	return backup.History.Without(point, now)
}

// trialTime picks a time that a backup covers, by the random ID of a trial restore. It is zero without a choice.
func trialTime(backup *service.Transfer, trial string) time.Time {
	if backup.WAL == nil || !backup.WAL.Until.After(backup.WAL.From) {
		return time.Time{}
	}
	sum := sha256.Sum256([]byte(trial))
	offset := binary.BigEndian.Uint64(sum[:]) % uint64(backup.WAL.Until.Sub(backup.WAL.From))
	return backup.WAL.From.Add(time.Duration(offset))
}
