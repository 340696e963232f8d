package state

import (
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/shared/service"
)

// This file has the simulated actions on volumes, backups and restores.

func (g *logGenerator) changeVolume(v *View) {
	volume := oneOf(g, v.Volumes()...)
	if volume == nil {
		return
	}
	if volume.Retained != nil {
		g.propose(oneOf[Op](g, &ExpireVolume{ID: volume.ID}, &UndoVolume{Copy: volume.ID, Failure: oneOf(g, "", "", "it crashed")}))
		return
	}
	if g.oneIn(3) {
		g.propose(&AgentSilent{ID: volume.Agent})
	}
	g.propose(&DeleteVolume{Key: volume.Key, Volume: volume.Name})
	g.propose(&AgentHeard{ID: volume.Agent})
}

func (g *logGenerator) startTransfer(v *View) {
	volume := oneOf(g, slices.DeleteFunc(v.Volumes(), func(volume *service.Volume) bool { return !volume.Current() })...)
	if volume == nil {
		return
	}
	ref := service.VolumeRef{Key: volume.Key, Name: volume.Name}
	backup := oneOf(g, slices.DeleteFunc(DataOf(v).Transfers(ref), func(t *service.Transfer) bool { return !t.Good() })...)
	start := &StartBackup{ID: g.newID(), Volume: ref, Identity: simulatedKey, Scheduled: g.oneIn(2)}
	if backup == nil {
		g.propose(start)
		return
	}
	restore := &StartRestore{ID: start.ID, Volume: ref, Backup: backup.ID, Agent: oneOf(g, "", volume.Agent), Retain: true, Replay: backup.WAL != nil}
	restore.Using = oneOf(g, "", "", UsingBackup, UsingCurrent)
	g.propose(oneOf[Op](g, start, start, restore, restore,
		&StartTrial{ID: start.ID, Backup: backup.ID},
		&StartMove{ID: start.ID, Key: ref.Key, From: volume.Agent, Identity: simulatedKey},
		&DeleteTransfer{ID: backup.ID, Expired: !g.oneIn(4)},
	))
}

func (g *logGenerator) advanceTransfer(v *View) {
	all := DataOf(v).AllTransfers()
	t := oneOf(g, slices.DeleteFunc(slices.Clone(all), func(t *service.Transfer) bool { return !t.State.Active() })...)
	if t == nil || g.oneIn(6) {
		g.maintainTransfer(oneOf(g, all...))
		return
	}
	op := &UpdateTransfer{ID: t.ID, State: service.TransferSucceeded, Progress: service.TransferProgress{Bytes: oneOf[int64](g, 1<<10, 1<<30), Stored: 1}}
	switch {
	case g.oneIn(6):
		op.State = service.TransferFailed
		op.Error = "no space"
	case t.Source != "" && g.oneIn(6):
		g.propose(&AgentSilent{ID: t.Agent})
		g.propose(&RelocateRestore{ID: t.ID, VolumeID: g.newID()})
		g.propose(&AgentHeard{ID: t.Agent})
		return
	case t.Move != nil:
		g.propose(&UpdateTransfer{ID: t.ID, State: service.TransferRunning, Pass: 2, Final: true})
	case t.IsBackup() && t.Format == service.FormatPostgresBase:
		now := g.stamp().Wall
		op.WAL = &service.WALArchive{Timeline: 1, SegmentSize: 2, Start: 3, End: 4, From: now, Until: now, VolumeID: t.VolumeID}
	}
	g.propose(op)
}

// startRestore backs a volume up and starts to restore it. It returns the restore's ID.
func (g *logGenerator) startRestore(volume *service.Volume) string {
	ref := service.VolumeRef{Key: volume.Key, Name: volume.Name}
	backup := g.newID()
	g.propose(&StartBackup{ID: backup, Volume: ref, Identity: simulatedKey})
	g.propose(&UpdateTransfer{ID: backup, State: service.TransferSucceeded})
	restore := g.newID()
	g.propose(&StartRestore{ID: restore, Volume: ref, Backup: backup})
	return restore
}

// restoreDuringUpgrade completes the restore of a database after its service has been deployed again.
func (g *logGenerator) restoreDuringUpgrade(v *View) {
	for _, volume := range v.Volumes() {
		if volume.Key.Resource() == "" || !volume.Current() || g.oneIn(2) {
			continue
		}
		g.reconcile(volume.Key)
		restore := g.startRestore(volume)
		owner := volume.Key.Owner()
		db := service.Database{Name: volume.Key.Resource(), Type: service.Postgres, Image: fmt.Sprintf("sha256:%064d", g.ids)}
		g.deployConfig(volume.Tenant, owner, service.Config{Replicas: 1, Databases: []service.Database{db}})
		g.reconcile(owner)
		g.reconcile(volume.Key)
		g.propose(&UpdateTransfer{ID: restore, State: service.TransferSucceeded})
	}
}

// transferBeforeReports ends restores while the hosts of a restored snapshot have not reported yet.
func (g *logGenerator) transferBeforeReports() {
	for _, id := range simulatedHosts {
		g.propose(&AgentHeard{ID: id})
	}
	for _, volume := range g.store.View().Volumes() {
		g.propose(&UpdateTransfer{ID: g.startRestore(volume), State: oneOf(g, service.TransferFailed, service.TransferFailed, service.TransferSucceeded)})
	}
}

func (g *logGenerator) maintainTransfer(t *service.Transfer) {
	if t == nil {
		return
	}
	g.propose(oneOf[Op](g,
		&CleanTransfer{ID: t.ID},
		&DeleteTransfer{ID: t.ID, Cancel: t.State.Active(), Expired: !t.State.Active()},
		&CatalogBackup{ID: t.ID, WrappingKey: "wk"},
		&UpdateWAL{Backup: t.ID, VolumeID: t.VolumeID, End: uint64(g.ids), Until: g.stamp().Wall, Stored: 1, Close: g.oneIn(4)},
	))
}
