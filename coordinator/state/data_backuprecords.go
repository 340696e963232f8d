package state

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// The ops here change what is known about a complete backup.

func init() {
	addOp[UpdateWAL](dataLevel)
	addOp[CatalogBackup](dataLevel)
	addOp[ImportBackup](dataLevel)
}

// shrinkFloor is the size below which a change says little about the data.
const shrinkFloor = 16 << 10

// compareSize warns in t if it is less than half as large as the previous backup, and protects that one.
func (x *tx) compareSize(t *service.Transfer) {
	previous := firstTransfer(DataOf(x.view()).Transfers(t.Volume), func(o *service.Transfer) bool {
		return o.Good() && o.Format == t.Format && o.Tenant == t.Tenant
	})
	if previous == nil || previous.Progress.Bytes < shrinkFloor || 2*t.Progress.Bytes >= previous.Progress.Bytes {
		return
	}
	share := 100 * t.Progress.Bytes / previous.Progress.Bytes
	t.Warning = joinWarnings(t.Warning, fmt.Sprintf("it has only %d%% of the data of the previous backup, %s", share, previous.ID))
	x.editBackup(previous, func(b *service.Transfer) { b.BeforeShrink = true })
}

func joinWarnings(a, b string) string {
	if strings.Contains(a, b) {
		return a
	}
	return ci.Cut(strings.TrimPrefix(a+"; "+b, "; "), service.MaxMessage)
}

// editBackup also has the leader write the backup's record to the bucket again.
func (x *tx) editBackup(old *service.Transfer, change func(*service.Transfer)) {
	backup := *old
	backup.Cataloged = ""
	change(&backup)
	x.t.transfers.put(backup.ID, &backup)
}

// recordTrial copies the result of a trial restore to its backup.
func (x *tx) recordTrial(t *service.Transfer) {
	backup := DataOf(x.view()).Transfer(t.Source)
	if !backup.Good() {
		return
	}
	trial := *cmp.Or(backup.Trial, &service.Trial{})
	trial.At = x.stamp.Wall
	trial.Error = t.Error
	if t.Error == "" {
		trial.PassedAt = trial.At
	} else {
		x.notifyService(t.Volume.Key.Owner(), ci.NotifyBackupFailed, t.Volume.String(), "the trial restore failed: "+t.Error)
	}
	x.editBackup(backup, func(b *service.Transfer) {
		b.Trial = &trial
		b.Warning = joinWarnings(b.Warning, t.Warning)
	})
}

// rebindArchives continues the WAL archives of a volume on another, or closes them if that is "".
func (x *tx) rebindArchives(volume *service.Volume, to string) {
	for _, backup := range DataOf(x.view()).TransfersOf(volume.Key) {
		if backup.Archiving() && backup.WAL.VolumeID == volume.ID {
			archive := *backup.WAL
			archive.VolumeID = to
			x.editBackup(backup, func(b *service.Transfer) { b.WAL = &archive })
		}
	}
}

// UpdateWAL records the progress of a WAL archive, if it still belongs to the given volume.
type UpdateWAL struct {
	Backup   string
	VolumeID string
	End      uint64
	Until    time.Time
	Stored   int64
	Error    string `json:",omitempty"`
	Close    bool   `json:",omitempty"`
}

// Name returns "backup.wal".
func (*UpdateWAL) Name() string { return "backup.wal" }

// catalogInterval is how often the record in the bucket follows an open archive. Restores find later WAL without it.
const catalogInterval = 5 * time.Minute

func (o *UpdateWAL) apply(x *tx) error {
	old := DataOf(x.view()).Transfer(o.Backup)
	if !old.Archiving() || old.WAL.VolumeID != o.VolumeID || o.End < old.WAL.End {
		return ci.Errorf(ci.Conflict, "the WAL archive of backup %s has changed", o.Backup)
	}
	archive := *old.WAL
	archive.End = o.End
	archive.Until = o.Until
	archive.Stored = o.Stored
	archive.Error = ci.Cut(o.Error, service.MaxMessage)
	if o.Close {
		archive.VolumeID = ""
	}
	if o.Close && o.Error != "" {
		x.notifyService(old.Volume.Key.Owner(), ci.NotifyBackupFailed, old.Volume.String(), "continuous backup was interrupted: "+archive.Error)
	}
	recent := o.Until.Truncate(catalogInterval).Equal(old.WAL.Until.Truncate(catalogInterval))
	x.editBackup(old, func(b *service.Transfer) {
		b.WAL = &archive
		if recent && !o.Close {
			b.Cataloged = old.Cataloged
		}
	})
	return nil
}

// CatalogBackup records that the bucket has a backup's record.
type CatalogBackup struct{ ID, WrappingKey string }

// Name returns "backup.catalog".
func (*CatalogBackup) Name() string { return "backup.catalog" }

func (o *CatalogBackup) apply(x *tx) error {
	if old := DataOf(x.view()).Transfer(o.ID); old.Good() {
		x.editBackup(old, func(b *service.Transfer) { b.Cataloged = o.WrappingKey })
	}
	return nil
}

// Uncataloged reports whether a backup's record in the bucket is missing or outdated, as after a rotation of the keys.
func (d Data) Uncataloged(t *service.Transfer) bool {
	key := d.v.DataKey(t.Identity.Key)
	return t.Good() && d.v.Level() >= dataLevel && key != nil && t.Cataloged != key.WrappedBy
}

// ImportBackup adds a complete backup that was found in the bucket. It replaces
// the row of one that was still running when the restored snapshot was taken.
type ImportBackup struct{ Backup service.Transfer }

// Name returns "backup.import".
func (*ImportBackup) Name() string { return "backup.import" }

func (o *ImportBackup) apply(x *tx) error {
	v := x.view()
	backup := o.Backup
	if checkID("backup", backup.ID) != nil || !backup.Good() || v.Tenant(backup.Tenant) == nil {
		return ci.Errorf(ci.Invalid, "%q is not a complete backup of a known tenant", backup.ID)
	}
	old := DataOf(v).Transfer(backup.ID)
	if old.Good() || (old != nil && old.State == service.TransferDeleting) {
		return nil
	}
	if backup.WAL != nil {
		backup.WAL = new(*backup.WAL)
		backup.WAL.VolumeID = ""
	}
	x.t.transfers.put(backup.ID, &backup)
	x.record(ci.AuditEntry{Tenant: backup.Tenant, After: describeTransfer(&backup)}, true)
	return nil
}

// shrinkLife is how long the backup before a sharp decrease in size is protected.
const shrinkLife = 30 * 24 * time.Hour

// Protected returns the backups of a volume that must not expire, each with the reason.
func (d Data) Protected(ref service.VolumeRef, now time.Time) map[string]string {
	protected := map[string]string{}
	seen := map[string]bool{}
	var largest *service.Transfer
	for _, t := range d.Transfers(ref) {
		if !t.Good() {
			continue
		}
		keepFirst := func(matches bool, reason string) {
			group := join(string(t.Tenant), reason)
			if matches && !seen[group] {
				seen[group] = true
				protected[t.ID] = cmp.Or(protected[t.ID], reason)
			}
		}
		keepFirst(true, "the last good one")
		if d.v.Level() < dataLevel {
			continue
		}
		passed := t.Trial != nil && !t.Trial.PassedAt.IsZero()
		keepFirst(t.Verified(), "the last verified one")
		keepFirst(passed && t.Warning == "", "the last one that was verified without a warning")
		keepFirst(t.Trial != nil, "the last one that was restored on trial")
		keepFirst(true, "the last one of the data in volume "+cmp.Or(t.Origin, t.VolumeID))
		if t.Archiving() {
			protected[t.ID] = cmp.Or(protected[t.ID], "being continued")
		}
		larger := largest == nil || t.Progress.Bytes > largest.Progress.Bytes
		if t.BeforeShrink && larger && now.Sub(t.StartedAt) < shrinkLife {
			largest = t
		}
	}
	latest := d.MostRecent(d.v.ServiceOwner(ref.Key.Service), ref)
	if latest != nil && d.v.Level() >= setupLevel {
		protected[latest.ID] = cmp.Or(protected[latest.ID], "the last one of the current data")
	}
	if largest != nil {
		protected[largest.ID] = cmp.Or(protected[largest.ID], "the last one before the data shrank")
	}
	return protected
}
