package state

import (
	"cmp"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() {
	addOp[StartRestore](4)
	addOp[StartTrial](dataLevel)
	addOp[RelocateRestore](dataLevel)
}

// StartRestore creates a volume and starts to fill it from a backup. It is idempotent by ID, which also becomes the volume's.
type StartRestore struct {
	ID     string
	Volume service.VolumeRef
	Backup string
	Agent  ci.AgentID `json:",omitempty"` // default: see Data.restoreHost

	// Retain has no effect. Stored logs have it.
	Retain bool `json:",omitempty"`
	// Replay and At are those of service.Transfer.
	Replay bool      `json:",omitempty"`
	At     time.Time `json:",omitzero"`
	// Using is UsingBackup or UsingCurrent, and overrides the choice of what reads the backup.
	Using string `json:",omitempty"`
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
	r, err := data.chooseReader(o.Volume, dep, backup, o.Using)
	if err != nil {
		return err
	}
	if err := data.checkReplaceable(o.Volume); err != nil {
		return err
	}
	host, err := data.restoreHost(r.deployment, backup, o.Agent)
	if err != nil {
		return err
	}
	t := data.readerOf(backup, r, host)
	t.ID = o.ID
	t.VolumeID = o.ID
	t.Replay = o.Replay && backup.WAL != nil
	t.At = o.At
	t.Pinned = o.Agent != "" && data.v.Level() >= dataLevel
	covered := t.Replay && !o.At.Before(backup.WAL.From)
	if !o.At.IsZero() && !covered {
		return ci.FieldErrorf(ci.Invalid, "at", "backup %s does not cover that time; see `slipway volume backups`", backup.ID)
	}
	x.stageVolume(t, t.VolumeID, o.Volume.Name, cmp.Or(backup.Origin, backup.VolumeID))
	x.startTransfer(t)
	x.record(ci.AuditEntry{Tenant: t.Tenant, Before: describeTransfer(backup), After: describeTransfer(t)}, true)
	return nil
}

// readerOf describes a restore or a trial. Below setupLevel, a base backup is read
// by the image that wrote it only if the database still has a deployment with that.
func (d Data) readerOf(backup *service.Transfer, r reader, host *ci.Agent) *service.Transfer {
	dep := r.deployment
	t := &service.Transfer{
		Volume: service.VolumeRef{Key: dep.Key, Name: backup.Volume.Name}, Tenant: dep.Tenant, Source: backup.ID, Format: backup.Format,
		Deployment: dep.Number, Release: backup.Release, Agent: host.ID, AgentName: host.Name, Revision: d.revision(host.ID),
		Setup: r.setup,
	}
	if d.v.Level() >= setupLevel || backup.WAL == nil || backup.Image == d.Image(dep.Key, dep.Number) {
		return t
	}
	for _, earlier := range d.v.Deployments(dep.Key) {
		if earlier.Phase == service.PhaseSucceeded && d.Image(dep.Key, earlier.Number) == backup.Image {
			t.Deployment = earlier.Number
			break
		}
	}
	return t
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
	format := d.Method(dep, ref.Name).Format
	asFiles := backup.Format == service.FormatFiles && (dep.Config.Runs == "" || d.v.Level() >= setupLevel)
	asBase := backup.Format == service.FormatPostgresBase && dep.Config.Runs == service.Postgres
	if backup.Format != format && !asFiles && !asBase {
		return ci.Errorf(ci.Invalid, "backup %s has the format %s, and volume %s now has the format %s; "+
			"deploy a release with the restore command for it", backup.ID, backup.Format, ref, format)
	}
	return nil
}

// checkReplaceable allows concurrent restores of different volumes, and no other concurrent operation.
func (d Data) checkReplaceable(ref service.VolumeRef) error {
	for _, t := range d.TransfersOf(ref.Key) {
		if t.Replaces() && t.State.Active() && (t.Kind != "" || t.Volume == ref) {
			return stillRunning(t)
		}
	}
	if why := d.Hold(ref.Key); why != "" {
		return ci.Errorf(ci.Conflict, "%s: %s", ref.Key, why)
	}
	return d.checkRetained(ref)
}

// restoreHost returns the host of the deployment's other volumes, else the requested one, else the volume's own,
// else the one with the most free memory.
func (d Data) restoreHost(dep *service.Deployment, backup *service.Transfer, requested ci.AgentID) (*ci.Agent, error) {
	v := d.v
	capable := func(a *ci.Agent) bool { return d.revision(a.ID) >= backup.Revision }
	var present ci.AgentID
	for _, volume := range v.VolumesOf(dep.Key) {
		switch mount := strings.TrimSuffix(volume.Name, restoringSuffix); {
		case volume.Deleting || !mounts(dep, mount) || d.cannotTransfer(v.Agent(volume.Agent)) != "":
		case mount == backup.Volume.Name:
			present = volume.Agent
		case requested != "" && requested != volume.Agent:
			return nil, ci.FieldErrorf(ci.Invalid, "agent", "the volumes of a service share a host, and volume %s is on agent %s; "+
				"move them together with `slipway service move`", mount, volume.AgentName)
		case d.RefusesVolumes(v.Agent(volume.Agent)) != "":
			return nil, ci.Errorf(ci.Conflict, "the volumes of a service share a host, and %s; "+
				"move volume %s first with `slipway service move`", d.RefusesVolumes(v.Agent(volume.Agent)), mount)
		case !capable(v.Agent(volume.Agent)):
			return nil, ci.Errorf(ci.Conflict, "agent %s is too old for this backup; upgrade it", volume.AgentName)
		default:
			return v.Agent(volume.Agent), nil
		}
	}
	return d.pickVolumeHost(dep, present, requested, capable)
}

// pickHost chooses among the eligible hosts. The present one needs no free capacity.
func (d Data) pickHost(dep *service.Deployment, present, requested ci.AgentID, eligible func(*ci.Agent) bool) (*ci.Agent, error) {
	v := d.v
	env := v.Environment(dep.Key.Environment)
	free := func(a *ci.Agent) ci.Resources { return a.Capacity.Sub(v.Load(a.ID).Resources) }
	var architectures Architectures
	if v.Level() >= platformLevel {
		architectures = ArchitecturesOf(v, dep)
	}
	var best *ci.Agent
	var foreign string
	for _, a := range v.Agents() {
		pool := v.Pool(a.Pool)
		switch {
		case requested != "" && a.ID != requested, d.cannotTransfer(a) != "", !eligible(a):
		case a.ID == present && (a.ID == requested || a.State == ci.AgentReady && a.Drain == nil):
			return a, nil
		case !env.HasPool(a.Pool) || pool == nil || !pool.Serves(dep.Tenant) || v.Host(a.ID) == nil:
		case a.State != ci.AgentReady || a.Drain != nil || a.Refuses != "" || !service.Fits(dep.Config.Resources, free(a)):
		case architectures.Refuses(a) != "":
			foreign = architectures.Refuses(a)
		case best == nil || free(a).Memory > free(best).Memory:
			best = a
		}
	}
	switch {
	case best != nil:
		return best, nil
	case requested != "" && foreign != "":
		return nil, ci.FieldErrorf(ci.Invalid, "agent", "%s", foreign)
	case foreign != "":
		return nil, ci.Errorf(ci.Exhausted, "environment %s has no other suitable host for %s: %s", env.Name, dep.Key, foreign)
	case requested != "":
		return nil, ci.FieldErrorf(ci.Invalid, "agent", "that agent is not a ready, upgraded host of %s with capacity for %s", env.Name,
			dep.Key)
	}
	return nil, ci.Errorf(ci.Exhausted, "environment %s has no other ready, upgraded host with capacity for %s", env.Name, dep.Key)
}

// abandoned reports whether a restore has lost its deployment, or without one its environment.
func (d Data) abandoned(t *service.Transfer) bool {
	if t.Deployment == 0 {
		return d.v.Environment(t.Volume.Key.Environment) == nil
	}
	return d.mounting(t.Volume) == nil
}

// completeRestore swaps the volume, or returns why it cannot.
func (x *tx) completeRestore(t *service.Transfer) (problem string) {
	data := DataOf(x.view())
	staged := x.stagedVolume(t.VolumeID)
	if staged == nil || data.abandoned(t) {
		return "the service or the new volume was removed"
	}
	filled := *staged
	if data.v.Level() >= setupLevel {
		filled.History = restoredHistory(t, data.Transfer(t.Source), x.stamp.Wall)
	}
	if t.Volume.Key.Resource() != "" {
		filled.Setup = t.Setup
	}
	x.swapIn(filled, "replaced by a restore", t.ID)
	returned := x.useImageOf(t.Volume.Key, t.Deployment)
	if t.Setup != nil {
		returned = x.returnToImage(t.Volume.Key, t.Setup)
	}
	if returned {
		t.Warning = joinWarnings(t.Warning, "the database has returned to the backup's image, until the service's next deployment")
	}
	return ""
}

// RelocateRestore gives another host to a restore whose own became unreachable before it began.
type RelocateRestore struct{ ID, VolumeID string }

// Name returns "restore.relocate".
func (*RelocateRestore) Name() string { return "restore.relocate" }

// Stranded reports whether a transfer is a restore that needs RelocateRestore.
func (d Data) Stranded(t *service.Transfer) bool {
	waits := t.Kind == "" && t.Source != "" && t.State == service.TransferPending
	return waits && !t.Pinned && !d.Reachable(t.Agent) && d.v.Level() >= dataLevel
}

func (o *RelocateRestore) apply(x *tx) error {
	data := DataOf(x.view())
	old := data.Transfer(o.ID)
	if old == nil || !data.Stranded(old) || data.abandoned(old) {
		return ci.Errorf(ci.Conflict, "restore %s has changed", o.ID)
	}
	backup := data.Transfer(old.Source)
	standIn := data.withAllMounts(&service.Deployment{Key: old.Volume.Key, Tenant: old.Tenant})
	host, err := data.restoreHost(cmp.Or(data.mounting(old.Volume), standIn), backup, "")
	if err := cmp.Or(err, checkID("volume", o.VolumeID)); err != nil {
		return err
	}
	x.discardStaged(old)
	t := *old
	t.VolumeID = o.VolumeID
	t.Agent = host.ID
	t.AgentName = host.Name
	t.Revision = data.revision(host.ID)
	x.stageVolume(&t, t.VolumeID, t.Volume.Name, cmp.Or(backup.Origin, backup.VolumeID))
	x.t.transfers.put(t.ID, &t)
	return nil
}

// StartTrial starts to restore a backup into a scratch volume, which its agent checks and deletes. It is idempotent by ID.
type StartTrial struct{ ID, Backup string }

// Name returns "backup.verify".
func (*StartTrial) Name() string { return "backup.verify" }

// PlanTrial returns the trial restore of a backup that could start now, without its ID.
func (d Data) PlanTrial(backup *service.Transfer) (*service.Transfer, error) {
	if !backup.Good() {
		return nil, ci.FieldErrorf(ci.NotFound, "backup", "there is no such complete backup; see `slipway volume backups`")
	}
	r, err := d.chooseReader(backup.Volume, d.mounting(backup.Volume), backup, "")
	if err != nil {
		return nil, err
	}
	dep := r.deployment
	if other := d.Trial(backup); other != nil {
		return nil, stillRunning(other)
	}
	var present ci.AgentID
	if volume := d.v.Volume(dep.Key, backup.Volume.Name); volume != nil {
		present = volume.Agent
	}
	eligible := func(a *ci.Agent) bool { return d.revision(a.ID) >= max(backup.Revision, 1) && !d.Evacuates(a.ID) }
	host, err := d.pickHost(dep, present, "", eligible)
	if err != nil {
		return nil, err
	}
	t := d.readerOf(backup, r, host)
	t.Kind = service.TransferVerify
	t.Replay = backup.WAL != nil
	return t, nil
}

// Trial returns the active trial restore of a backup, or nil.
func (d Data) Trial(backup *service.Transfer) *service.Transfer {
	return firstTransfer(d.Transfers(backup.Volume), func(t *service.Transfer) bool {
		return t.Kind == service.TransferVerify && t.Source == backup.ID && t.State.Active()
	})
}

func (o *StartTrial) apply(x *tx) error {
	data := DataOf(x.view())
	if err := checkID("trial restore", o.ID); err != nil || data.Transfer(o.ID) != nil {
		return err
	}
	t, err := data.PlanTrial(data.Transfer(o.Backup))
	if err != nil {
		return err
	}
	t.ID = o.ID
	if t.Revision > 1 {
		t.At = trialTime(data.Transfer(o.Backup), o.ID)
	}
	x.startTransfer(t)
	x.record(ci.AuditEntry{Tenant: t.Tenant, After: describeTransfer(t)}, false)
	return nil
}
