package state

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() {
	addOp[UpdateTransfer](4)
	addOp[DeleteTransfer](4)
	addOp[CleanTransfer](4)
}

func (x *tx) startTransfer(t *service.Transfer) {
	t.State, t.By, t.StartedAt, t.UpdatedAt = service.TransferPending, x.actor, x.stamp.Wall, x.stamp.Wall
	earlier := DataOf(x.view()).Transfers(t.Volume)
	if x.t.level.Level >= clockLevel && len(earlier) > 0 && transferRank(earlier[0]).After(t.StartedAt) {
		t.Rank = transferRank(earlier[0]).Add(time.Nanosecond)
	}
	x.t.transfers.put(t.ID, t)
}

// transferRank returns a time that orders a volume's transfers as the log does.
func transferRank(t *service.Transfer) time.Time { return cmp.Or(t.Rank, t.StartedAt) }

// stageVolume adds a volume that a transfer will fill.
func (x *tx) stageVolume(t *service.Transfer, id, mount, origin string) {
	volume := &service.Volume{
		ID: id, Key: t.Volume.Key, Name: mount + restoringSuffix, Tenant: t.Tenant, Agent: t.Agent, AgentName: t.AgentName,
		CreatedAt: x.stamp.Wall,
	}
	if x.view().Level() >= dataLevel {
		volume.Origin = origin
	}
	x.t.volumes.put(id, volume)
}

// stagedVolume returns nil for a volume that is being deleted, or that its host has reported as current.
func (x *tx) stagedVolume(id string) *service.Volume {
	volume, ok := x.t.volumes.get(id)
	if !ok || volume.Deleting || !strings.HasSuffix(volume.Name, restoringSuffix) {
		return nil
	}
	return volume
}

// discardStaged deletes the volumes that a transfer has filled so far. After the recovery of a
// cluster, the transfer may have succeeded since the snapshot, so they wait for their host's report.
func (x *tx) discardStaged(t *service.Transfer) {
	v := x.view()
	ids := []string{t.VolumeID}
	if t.Move != nil {
		for _, moved := range t.Move.Volumes[1:] {
			ids = append(ids, moved.To)
		}
	}
	for _, id := range ids {
		volume, ok := x.t.volumes.get(id)
		switch {
		case !ok || !strings.HasSuffix(volume.Name, restoringSuffix):
		case v.Level() >= dataLevel && v.HostAwaited(volume.Agent):
			x.t.volumes.delete(id)
		default:
			x.deleteVolume(volume)
		}
	}
}

// nounOf returns the first part of a transfer's audit actions.
func nounOf(t *service.Transfer) string {
	switch {
	case t.IsBackup():
		return "backup"
	case t.Kind == service.TransferUpgrade:
		return "conversion" // the actions of an upgrade are those of agents
	}
	return cmp.Or(string(t.Kind), "restore")
}

func describeTransfer(t *service.Transfer) string {
	switch {
	case t.Move != nil:
		return fmt.Sprintf("move %s of the volumes of %s from agent %s to %s", t.ID, t.Volume.Key, t.Move.FromName, t.AgentName)
	case t.Source == "":
		return fmt.Sprintf("%s %s of volume %s", nounOf(t), t.ID, t.Volume)
	}
	text := fmt.Sprintf("restore %s of volume %s from backup %s, on agent %s", t.ID, t.Volume, t.Source, t.AgentName)
	if t.Kind == service.TransferVerify {
		return "trial " + text
	}
	if !t.At.IsZero() {
		text += ", to " + t.At.UTC().Format(time.RFC3339Nano)
	}
	return text
}

func stillRunning(t *service.Transfer) error {
	return ci.Errorf(ci.Conflict, "%s is still running; wait, or stop it with `slipway volume cancel %s`", describeTransfer(t), t.ID)
}

// UpdateTransfer records the progress or the end of an active transfer.
type UpdateTransfer struct {
	ID       string
	State    service.TransferState
	Progress service.TransferProgress `json:",omitzero"`
	Error    string                   `json:",omitempty"`

	Warning string              `json:",omitempty"`
	Amended bool                `json:",omitempty"`
	WAL     *service.WALArchive `json:",omitempty"`
	// Inconclusive says that the failure of a trial restore says nothing about its backup.
	Inconclusive bool `json:",omitempty"`
	// Pass begins the next pass of a move or an upgrade.
	Pass  int  `json:",omitempty"`
	Final bool `json:",omitempty"`
}

// Name returns "transfer.update".
func (*UpdateTransfer) Name() string { return "transfer.update" }

func (o *UpdateTransfer) apply(x *tx) error {
	old := DataOf(x.view()).Transfer(o.ID)
	if old == nil || !old.State.Active() {
		return ci.Errorf(ci.Conflict, "backup or restore %s has already ended", o.ID)
	}
	t := *old
	t.State, t.Progress, t.UpdatedAt = o.State, o.Progress, x.stamp.Wall
	switch o.State {
	case service.TransferRunning:
		if o.Pass != 0 {
			if err := x.nextPass(&t, o.Pass, o.Final); err != nil {
				return err
			}
		}
	case service.TransferFailed:
		x.failTransfer(&t, o.Error)
		if t.Kind == service.TransferVerify && !o.Inconclusive {
			t.Error = cmp.Or(ci.Cut(o.Error, service.MaxMessage), "unknown error")
			x.recordTrial(&t)
		}
		return nil
	case service.TransferSucceeded:
		t.FinishedAt = x.stamp.Wall
		t.Warning = ci.Cut(o.Warning, service.MaxMessage)
		t.Amended = o.Amended
		t.WAL = o.WAL
		if problem := x.completeTransfer(&t); problem != "" {
			x.failTransfer(&t, problem)
			return nil
		}
	default:
		return ci.Errorf(ci.Invalid, "a transfer cannot become %q", o.State)
	}
	x.t.transfers.put(t.ID, &t)
	return nil
}

// failTransfer ends a transfer. The volumes in service are unchanged.
func (x *tx) failTransfer(old *service.Transfer, reason string) {
	t := *old
	t.State, t.Error, t.UpdatedAt, t.FinishedAt = service.TransferFailed, ci.Cut(reason, service.MaxMessage), x.stamp.Wall, x.stamp.Wall
	previous := firstTransfer(DataOf(x.view()).Transfers(t.Volume), func(o *service.Transfer) bool {
		return o.Good() || o.Scheduled && o.State == service.TransferFailed
	})
	if t.Scheduled && (previous == nil || previous.Good()) { // retries stay quiet; the backup becomes overdue
		x.notifyService(t.Volume.Key.Owner(), ci.NotifyBackupFailed, t.Volume.String(), t.Error)
	}
	x.t.transfers.put(t.ID, &t)
	if t.Replaces() {
		x.discardStaged(&t)
	}
	if t.Kind == service.TransferUpgrade {
		x.endUpgradeDeployment(&t, service.PhaseFailed)
	}
	x.record(ci.AuditEntry{Action: nounOf(&t) + ".fail", Tenant: t.Tenant, After: describeTransfer(&t), Reason: t.Error}, true)
}

// completeTransfer applies the result of t, which the caller then stores, or returns why it has failed.
func (x *tx) completeTransfer(t *service.Transfer) (problem string) {
	switch {
	case t.IsBackup():
		if x.view().Level() >= dataLevel {
			x.compareSize(t)
		}
		return ""
	case t.Kind == service.TransferVerify:
		x.recordTrial(t)
	case t.Kind == service.TransferMove:
		problem = x.completeMove(t)
	case t.Kind == service.TransferUpgrade:
		problem = x.completeUpgrade(t)
	default:
		problem = x.completeRestore(t)
	}
	if problem == "" {
		x.record(ci.AuditEntry{Action: nounOf(t) + ".succeed", Tenant: t.Tenant, After: describeTransfer(t)}, true)
	}
	return problem
}

// DeleteTransfer starts to delete a backup or restore that has ended, or with Cancel stops one that has not.
type DeleteTransfer struct {
	ID     string
	Cancel bool `json:",omitempty"`
	// Expired says that retention deletes it, which never takes one of Data.Protected.
	Expired bool `json:",omitempty"`
}

// Name returns "backup.delete".
func (*DeleteTransfer) Name() string { return "backup.delete" }

func (o *DeleteTransfer) apply(x *tx) error {
	data := DataOf(x.view())
	old := data.Transfer(o.ID)
	if old == nil || old.State == service.TransferDeleting {
		return nil
	}
	protection := data.Protected(old.Volume, x.stamp.Wall)[old.ID]
	switch {
	case o.Expired && protection != "":
		return ci.Errorf(ci.Conflict, "%s is %s", describeTransfer(old), protection)
	case old.State.Active() && !o.Cancel:
		return ci.Errorf(ci.Conflict, "%s is still running; stop it with `slipway volume cancel`", describeTransfer(old))
	case !old.State.Active() && o.Cancel:
		return ci.Errorf(ci.Conflict, "%s has already %s", describeTransfer(old), old.State)
	case o.Cancel:
		x.failTransfer(old, "canceled by "+x.actor.Name)
		return nil
	case data.Reader(old) != nil:
		return ci.Errorf(ci.Conflict, "restore %s is reading backup %s", data.Reader(old).ID, old.ID)
	}
	if trial := data.Trial(old); trial != nil {
		x.failTransfer(trial, "the backup was deleted")
	}
	t := *old
	t.State = service.TransferDeleting
	x.t.transfers.put(t.ID, &t)
	x.record(ci.AuditEntry{Tenant: t.Tenant, Before: describeTransfer(old)}, old.Good())
	return nil
}

// CleanTransfer records that nothing of a move, or of a failed or deleted transfer, is left in the bucket.
type CleanTransfer struct{ ID string }

// Name returns "transfer.clean".
func (*CleanTransfer) Name() string { return "transfer.clean" }

func (o *CleanTransfer) apply(x *tx) error {
	switch old := DataOf(x.view()).Transfer(o.ID); {
	case old == nil:
	case old.State == service.TransferDeleting:
		x.t.transfers.delete(o.ID)
	case old.State == service.TransferFailed, old.State == service.TransferSucceeded && old.Move != nil:
		t := *old
		t.Cleaned = true
		x.t.transfers.put(t.ID, &t)
	}
	return nil
}
