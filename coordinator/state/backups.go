package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() {
	addOp[StartBackup](4)
	addOp[StartRestore](4)
	addOp[UpdateTransfer](4)
	addOp[DeleteTransfer](4)
	addOp[CleanTransfer](4)
	addOp[SetBackupQuota](4)
}

// The suffixes of a volume's name while a restore fills it, and after one has replaced it. No mount has such a name.
const (
	restoringSuffix = "--restoring"
	replacedSuffix  = "--replaced"
)

// Discarded reports whether a volume was left over by a restore.
func Discarded(v *service.Volume) bool {
	return v.Deleting && (strings.HasSuffix(v.Name, restoringSuffix) || strings.HasSuffix(v.Name, replacedSuffix))
}

// StartBackup starts a backup of a volume. It is idempotent by ID.
type StartBackup struct {
	ID       string
	Volume   service.VolumeRef
	Identity ci.Sealed
	// Scheduled records a backup that cannot start as failed, instead of refusing it.
	Scheduled bool `json:",omitempty"`
}

// Name returns "backup.start".
func (*StartBackup) Name() string { return "backup.start" }

// PlanBackup returns the backup of a volume that could start now, without its ID, key and times.
func (d Data) PlanBackup(ref service.VolumeRef) (*service.Transfer, error) {
	volume, dep := d.v.Volume(ref.Key, ref.Name), d.mounting(ref)
	switch {
	case ref.Key.Sandbox != "":
		return nil, ci.Errorf(ci.Invalid, "the volumes of a sandbox have no backups")
	case volume == nil && d.Database(ref.Key.Companion(ref.Name)) != nil:
		return nil, ci.FieldErrorf(ci.NotFound, "volume", "the volume of resource %s is %s/%s",
			ref.Name, ref.Key.Companion(ref.Name), service.DatabaseVolume)
	case volume == nil || !volume.Created || volume.Deleting:
		return nil, ci.FieldErrorf(ci.NotFound, "volume", "volume %s does not exist; see `slipway volume ls`", ref)
	case dep == nil:
		return nil, ci.Errorf(ci.Conflict, "no deployment mounts volume %s; deploy a release that does", ref)
	}
	if why := d.cannotTransfer(d.v.Agent(volume.Agent)); why != "" {
		return nil, ci.Errorf(ci.Conflict, "the volume is on agent %s, which %s", volume.AgentName, why)
	}
	t := &service.Transfer{
		Volume: ref, Tenant: volume.Tenant, Format: d.Method(dep, ref.Name).Format, Deployment: dep.Number,
		Guarded: d.WhyPrivate(volume.Tenant, ref.Key) != "", VolumeID: volume.ID, Agent: volume.Agent, AgentName: volume.AgentName,
	}
	if owner := d.v.Service(ref.Key.Owner()); owner != nil && owner.Current != 0 {
		t.Release = d.v.Release(d.v.Deployment(owner.Key, owner.Current).Release).Name()
	}
	if t.Format != service.FormatFiles && d.Dumper(dep) == nil {
		return nil, ci.Errorf(ci.Conflict, "%s has no healthy instance to run the dump command", ref.Key)
	}
	if used, quota := d.Usage(t.Tenant); used >= quota {
		return nil, ci.Errorf(ci.Exhausted,
			"the backups of tenant %s fill its quota of %d MiB; delete some with `slipway volume rm-backup`, "+
				"or ask an administrator to run `slipway tenant quota --backups`", t.Tenant, quota>>20)
	}
	return t, nil
}

// cannotTransfer completes "agent NAME ...", or returns "" for an agent that can back up and restore.
func (d Data) cannotTransfer(a *ci.Agent) string {
	switch {
	case a == nil || a.State == ci.AgentGone:
		return "has left the cluster"
	case a.Away():
		return "is unreachable"
	case !slices.Contains(a.Capabilities, ci.CapServiceData):
		return "is too old for backups; upgrade it"
	}
	return ""
}

func (o *StartBackup) apply(x *tx) error {
	data := DataOf(x.view())
	if err := checkID("backup", o.ID); err != nil || data.Transfer(o.ID) != nil {
		return err
	}
	// A scheduled backup may run beside a manual one, so that neither has to wait.
	if other := firstTransfer(data.Transfers(o.Volume), func(t *service.Transfer) bool {
		return t.IsBackup() && t.State.Active() && t.Scheduled == o.Scheduled
	}); other != nil {
		return ci.Errorf(ci.Conflict, "backup %s of %s is still running", other.ID, o.Volume)
	}
	t, problem := data.PlanBackup(o.Volume)
	if problem != nil {
		if !o.Scheduled || data.Policy(o.Volume) == nil {
			return problem
		}
		t = &service.Transfer{Volume: o.Volume, Tenant: x.view().Service(o.Volume.Key.Owner()).Tenant, Cleaned: true}
	}
	t.ID, t.Identity, t.Scheduled = o.ID, o.Identity, o.Scheduled
	x.startTransfer(t)
	x.record(ci.AuditEntry{Tenant: t.Tenant, After: describeTransfer(t)}, false)
	if problem != nil {
		x.failTransfer(t, problem.Error())
	}
	return nil
}

func (x *tx) startTransfer(t *service.Transfer) {
	t.State, t.By, t.StartedAt, t.UpdatedAt = service.TransferPending, x.actor, x.stamp.Wall, x.stamp.Wall
	x.t.transfers.put(t.ID, t)
}

func describeTransfer(t *service.Transfer) string {
	if t.IsBackup() {
		return fmt.Sprintf("backup %s of volume %s", t.ID, t.Volume)
	}
	return fmt.Sprintf("restore %s of volume %s from backup %s, on agent %s", t.ID, t.Volume, t.Source, t.AgentName)
}

// StartRestore creates a volume and starts to fill it from a backup. It is idempotent by ID, which also becomes the volume's.
type StartRestore struct {
	ID     string
	Volume service.VolumeRef
	Backup string
	Agent  ci.AgentID `json:",omitempty"` // default: see Data.restoreHost
}

// Name returns "restore.start".
func (*StartRestore) Name() string { return "restore.start" }

func (o *StartRestore) apply(x *tx) error {
	data := DataOf(x.view())
	if err := checkID("restore", o.ID); err != nil || data.Transfer(o.ID) != nil {
		return err
	}
	backup, dep := data.Transfer(o.Backup), data.mounting(o.Volume)
	if o.Volume.Key.Sandbox != "" && dep != nil {
		dep = x.view().Deployment(dep.Key, x.view().Service(dep.Key).Last)
	}
	if err := data.checkRestore(o.Volume, dep, backup); err != nil {
		return err
	}
	host, err := data.restoreHost(dep, o.Volume.Name, o.Agent)
	if err != nil {
		return err
	}
	t := &service.Transfer{
		ID: o.ID, Volume: o.Volume, Tenant: dep.Tenant, Source: backup.ID, Format: backup.Format, Deployment: dep.Number,
		Release: backup.Release, VolumeID: o.ID, Agent: host.ID, AgentName: host.Name,
	}
	x.t.volumes.put(o.ID, &service.Volume{
		ID: o.ID, Key: dep.Key, Name: o.Volume.Name + restoringSuffix, Tenant: dep.Tenant, Agent: host.ID, AgentName: host.Name,
		CreatedAt: x.stamp.Wall,
	})
	x.startTransfer(t)
	x.record(ci.AuditEntry{Tenant: t.Tenant, Before: describeTransfer(backup), After: describeTransfer(t)}, true)
	return nil
}

// checkRestore decides which backups may reach a volume: its own, and for a sandbox those of its data_from.
func (d Data) checkRestore(ref service.VolumeRef, dep *service.Deployment, backup *service.Transfer) error {
	if !mounts(dep, ref.Name) {
		return ci.Errorf(ci.Conflict, "no deployment mounts volume %s; deploy a release that does, and then restore it", ref)
	}
	if !backup.Good() || backup.Tenant != dep.Tenant || backup.Volume != ref && backup != d.Seed(dep, ref.Name) {
		return ci.FieldErrorf(ci.NotFound, "backup", "volume %s has no such complete backup; see `slipway volume backups`", ref)
	}
	if backup.Volume != ref {
		if err := d.checkDataFrom(dep); err != nil {
			return err
		}
		if backup.Guarded {
			return ci.Errorf(ci.Forbidden, "a sandbox cannot start from backup %s, because %s was guarded when it was taken",
				backup.ID, backup.Volume.Key.Owner())
		}
	}
	if format := d.Method(dep, ref.Name).Format; backup.Format != format &&
		(backup.Format != service.FormatFiles || dep.Config.Runs != "") {
		return ci.Errorf(ci.Invalid, "backup %s has the format %s, and volume %s now has the format %s; "+
			"deploy a release with the restore command for it", backup.ID, backup.Format, ref, format)
	}
	if other := firstTransfer(d.Transfers(ref), func(t *service.Transfer) bool { return !t.IsBackup() && t.State.Active() }); other != nil {
		return ci.Errorf(ci.Conflict, "restore %s of %s is still running", other.ID, ref)
	}
	return nil
}

// restoreHost returns the host of the deployment's other volumes, else the requested one, else the volume's own,
// else the one with the most free memory.
func (d Data) restoreHost(dep *service.Deployment, name string, requested ci.AgentID) (*ci.Agent, error) {
	v, env := d.v, d.v.Environment(dep.Key.Environment)
	var present ci.AgentID
	for _, volume := range v.VolumesOf(dep.Key) {
		switch mount := strings.TrimSuffix(volume.Name, restoringSuffix); {
		case volume.Deleting || !mounts(dep, mount) || d.cannotTransfer(v.Agent(volume.Agent)) != "":
		case mount == name:
			present = volume.Agent
		case requested != "" && requested != volume.Agent:
			return nil, ci.FieldErrorf(ci.Invalid, "agent", "the volumes of a service share a host, and volume %s is on agent %s",
				mount, volume.AgentName)
		default:
			return v.Agent(volume.Agent), nil
		}
	}
	free := func(a *ci.Agent) ci.Resources { return a.Capacity.Sub(v.Load(a.ID).Resources) }
	var best *ci.Agent
	for _, a := range v.Agents() {
		pool := v.Pool(a.Pool)
		switch {
		case requested != "" && a.ID != requested, d.cannotTransfer(a) != "":
		case a.ID == present && (a.ID == requested || a.State == ci.AgentReady && a.Drain == nil):
			return a, nil
		case !env.HasPool(a.Pool) || pool == nil || !pool.Serves(dep.Tenant) || v.Host(a.ID) == nil:
		case a.State != ci.AgentReady || a.Drain != nil || a.Refuses != "" || !service.Fits(dep.Config.Resources, free(a)):
		case best == nil || free(a).Memory > free(best).Memory:
			best = a
		}
	}
	switch {
	case best != nil:
		return best, nil
	case requested != "":
		return nil, ci.FieldErrorf(ci.Invalid, "agent", "that agent is not a ready, upgraded host of %s with capacity for %s", env.Name,
			dep.Key)
	}
	return nil, ci.Errorf(ci.Exhausted, "environment %s has no ready, upgraded host with capacity for %s", env.Name, dep.Key)
}

// UpdateTransfer records the progress or the end of an active backup or restore.
type UpdateTransfer struct {
	ID       string
	State    service.TransferState
	Progress service.TransferProgress `json:",omitzero"`
	Error    string                   `json:",omitempty"`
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
	case service.TransferFailed:
		x.failTransfer(&t, o.Error)
		return nil
	case service.TransferSucceeded:
		if t.FinishedAt = x.stamp.Wall; !t.IsBackup() && !x.replaceVolume(&t) {
			x.failTransfer(&t, "the service or the new volume was removed")
			return nil
		}
	default:
		return ci.Errorf(ci.Invalid, "a transfer cannot become %q", o.State)
	}
	x.t.transfers.put(t.ID, &t)
	return nil
}

// failTransfer ends a transfer. The volume that a restore has filled so far is deleted.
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
	action := "backup.fail"
	if !t.IsBackup() {
		action = "restore.fail"
		if volume, ok := x.t.volumes.get(t.VolumeID); ok {
			x.deleteVolume(volume)
		}
	}
	x.record(ci.AuditEntry{Action: action, Tenant: t.Tenant, After: describeTransfer(&t), Reason: t.Error}, true)
}

// replaceVolume puts the volume of a complete restore in the place of the old one, and stops the instances that use
// that. It does not wait for an unreachable host: what still runs there has no route, and only the old volume.
func (x *tx) replaceVolume(t *service.Transfer) bool {
	v := x.view()
	filled, ok := x.t.volumes.get(t.VolumeID)
	if !ok || filled.Deleting || DataOf(v).mounting(t.Volume) == nil {
		return false
	}
	for _, other := range DataOf(v).Transfers(t.Volume) {
		if other.IsBackup() && other.State.Active() {
			interrupted := *other
			interrupted.Scheduled = false // the schedule starts another, and needs no alert
			x.failTransfer(&interrupted, "a restore replaced the volume")
		}
	}
	if old := v.Volume(t.Volume.Key, t.Volume.Name); old != nil {
		replaced := *old
		replaced.Name += replacedSuffix
		x.deleteVolume(&replaced)
	}
	volume := *filled
	volume.Name, volume.Created = t.Volume.Name, true
	x.t.volumes.put(volume.ID, &volume)

	s := editService(v.Service(t.Volume.Key))
	uses := func(in *service.Instance) bool {
		return !in.Task && in.Process == "" && mounts(v.Deployment(s.Key, in.Deployment), volume.Name)
	}
	s.Instances = slices.DeleteFunc(s.Instances, func(in service.Instance) bool {
		a := v.Agent(in.Agent)
		return uses(&in) && (a == nil || a.Away())
	})
	for i := range s.Instances {
		if in := &s.Instances[i]; uses(in) && in.Want != service.WantStop {
			if in.Want == service.WantPrepare {
				in.Resources = ci.Resources{} // it never held them
			}
			in.Want, in.WantSince = service.WantStop, x.stamp.Cluster
		}
	}
	x.putService(s)
	x.record(ci.AuditEntry{Action: "restore.succeed", Tenant: t.Tenant, After: describeTransfer(t)}, true)
	return true
}

// DeleteTransfer starts to delete a backup or restore that has ended, or with Cancel stops one that has not.
type DeleteTransfer struct {
	ID     string
	Cancel bool `json:",omitempty"`
	// Expired says that retention deletes it, which never takes a volume's last good backup.
	Expired bool `json:",omitempty"`
}

// Name returns "backup.delete".
func (*DeleteTransfer) Name() string { return "backup.delete" }

func (o *DeleteTransfer) apply(x *tx) error {
	data := DataOf(x.view())
	old := data.Transfer(o.ID)
	switch {
	case old == nil || old.State == service.TransferDeleting:
		return nil
	case o.Expired && old == data.LastGood(old.Tenant, old.Volume):
		return ci.Errorf(ci.Conflict, "%s is the last good one", describeTransfer(old))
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
	t := *old
	t.State = service.TransferDeleting
	x.t.transfers.put(t.ID, &t)
	x.record(ci.AuditEntry{Tenant: t.Tenant, Before: describeTransfer(old)}, old.Good())
	return nil
}

// CleanTransfer records that nothing of a failed or deleted transfer is left in the bucket.
type CleanTransfer struct{ ID string }

// Name returns "transfer.clean".
func (*CleanTransfer) Name() string { return "transfer.clean" }

func (o *CleanTransfer) apply(x *tx) error {
	switch old := DataOf(x.view()).Transfer(o.ID); {
	case old == nil:
	case old.State == service.TransferDeleting:
		x.t.transfers.delete(o.ID)
	case old.State == service.TransferFailed:
		t := *old
		t.Cleaned = true
		x.t.transfers.put(t.ID, &t)
	}
	return nil
}

// SetBackupQuota limits the stored size of a tenant's backups. Zero is DefaultBackupQuota.
type SetBackupQuota struct {
	Tenant ci.TenantID
	Bytes  int64
}

// Name returns "backup.quota".
func (*SetBackupQuota) Name() string { return "backup.quota" }

func (o *SetBackupQuota) apply(x *tx) error {
	old := x.view().Tenant(o.Tenant)
	switch {
	case old == nil:
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", o.Tenant)
	case o.Bytes < 0:
		return ci.FieldErrorf(ci.Invalid, "quota_bytes", "the backup quota cannot be negative; 0 selects the default")
	}
	t := *old
	t.BackupQuota = o.Bytes
	x.t.tenants.put(t.ID, &t)
	x.changes.tenants[t.ID] = struct{}{}
	describe := func(bytes int64) string {
		return fmt.Sprintf("%d MiB of backups", cmp.Or(bytes, DefaultBackupQuota)>>20)
	}
	x.record(ci.AuditEntry{Tenant: t.ID, Before: describe(old.BackupQuota), After: describe(t.BackupQuota)}, false)
	return nil
}
