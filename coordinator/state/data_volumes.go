package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() {
	addOp[UndoVolume](dataLevel)
	addOp[ExpireVolume](dataLevel)
}

const (
	// dataLevel is the level from which replaced volumes are retained, and transfers have revision 1.
	dataLevel = 5
	// retention is how long a replaced volume is kept.
	retention = 7 * 24 * time.Hour
)

// The suffixes of a volume's name while a transfer fills it, while it is deleted after
// its replacement, and while it is retained. No mount has such a name.
const (
	restoringSuffix = "--restoring"
	replacedSuffix  = "--replaced"
	retainedSuffix  = "--retained-"
)

// Discarded reports whether a volume was left over by a transfer.
func Discarded(v *service.Volume) bool { return v.Deleting && v.Name != v.Mount() }

func generationOf(v *service.Volume) int64 { return cmp.Or(v.Generation, v.CreatedAt.UnixNano()) }

func describeVolume(v *service.Volume) string {
	return fmt.Sprintf("volume %s of %s on agent %s", v.Name, v.Key, v.AgentName)
}

// Reachable reports whether an agent is a member that answers.
func (d Data) Reachable(id ci.AgentID) bool {
	a := d.v.Agent(id)
	return a != nil && !a.Away()
}

// Retained returns the retained copies of a volume, the last replaced first.
func (d Data) Retained(ref service.VolumeRef) []*service.Volume {
	copies := slices.DeleteFunc(d.v.VolumesOf(ref.Key), func(v *service.Volume) bool {
		return v.Retained == nil || v.Deleting || v.Mount() != ref.Name
	})
	slices.SortStableFunc(copies, func(a, b *service.Volume) int { return cmp.Compare(b.Generation, a.Generation) })
	return copies
}

// retireVolume takes a volume out of service. It is retained unless it has no data worth keeping.
func (x *tx) retireVolume(old *service.Volume, reason string, generation int64) {
	v := x.view()
	volume := *old
	if v.Level() < dataLevel || old.Deleting || !old.Created || old.Key.Sandbox != "" {
		volume.Name += replacedSuffix
		x.deleteVolume(&volume)
		return
	}
	volume.Name += retainedSuffix + strings.ToLower(old.ID[max(len(old.ID)-8, 0):])
	volume.Generation = generation
	volume.Probation = nil
	volume.Superseded = false
	volume.Retained = &service.Retention{Reason: reason, Unproven: generation == 0, Guarded: DataOf(v).WhyPrivate(old.Tenant, old.Key) != ""}
	if DataOf(v).Reachable(old.Agent) {
		volume.Retained.Until = x.stamp.Wall.Add(retention)
	}
	if s := v.Service(old.Key); s != nil && old.Key.Resource() != "" {
		volume.Retained.Deployment = s.Current
	}
	volume.Setup = DataOf(v).databaseOf(old)
	x.t.volumes.put(volume.ID, &volume)
	x.rebindArchives(old, "")
	x.record(ci.AuditEntry{Action: "volume.retain", Tenant: old.Tenant, After: describeVolume(&volume), Reason: reason}, true)
}

// swapIn makes a copy the volume of its mount, retires the present one and stops the instances that use that.
// If a transfer has filled the copy, the present one returns unless an instance becomes healthy.
func (x *tx) swapIn(volume service.Volume, reason, transfer string) {
	v := x.view()
	ref := service.VolumeRef{Key: volume.Key, Name: volume.Mount()}
	x.interruptBackups(ref, "the volume was "+reason)
	generation := max(x.stamp.Wall.UnixNano(), generationOf(&volume)+1)
	old := v.Volume(ref.Key, ref.Name)
	if old != nil {
		generation = max(generation, generationOf(old)+1)
		x.retireVolume(old, reason, generation)
	}
	volume.Name = ref.Name
	volume.Created = true
	volume.Retained = nil
	if v.Level() >= dataLevel {
		volume.Generation = generation
		if old != nil && transfer != "" && DataOf(v).expectsInstance(ref) {
			volume.Probation = &service.Probation{Previous: old.ID, Transfer: transfer}
		}
	}
	x.t.volumes.put(volume.ID, &volume)
	x.stopUsers(ref)
	x.announceVolume(ci.NotifyVolumeReplaced, ref, reason)
}

func (d Data) expectsInstance(ref service.VolumeRef) bool {
	s := d.v.Service(ref.Key)
	if s == nil || ref.Key.Sandbox != "" {
		return false
	}
	current := d.v.Deployment(s.Key, s.Current)
	return mounts(current, ref.Name) && s.Replicas(current) > 0
}

func (x *tx) interruptBackups(ref service.VolumeRef, reason string) {
	if x.view().Level() < dataLevel {
		reason = "a restore replaced the volume"
	}
	for _, other := range DataOf(x.view()).Transfers(ref) {
		if other.IsBackup() && other.State.Active() {
			interrupted := *other
			interrupted.Scheduled = false // the schedule starts another, and needs no alert
			x.failTransfer(&interrupted, reason)
		}
	}
}

// stopUsers stops the instances that mount a volume. It does not wait for an
// unreachable host: what still runs there has no route, and only the old volume.
func (x *tx) stopUsers(ref service.VolumeRef) {
	v := x.view()
	if v.Service(ref.Key) == nil {
		return
	}
	s := editService(v.Service(ref.Key))
	uses := func(in *service.Instance) bool {
		return !in.Task && in.Process == "" && mounts(v.Deployment(s.Key, in.Deployment), ref.Name)
	}
	s.Instances = slices.DeleteFunc(s.Instances, func(in service.Instance) bool { return uses(&in) && !DataOf(v).Reachable(in.Agent) })
	for i := range s.Instances {
		in := &s.Instances[i]
		if !uses(in) || in.Want == service.WantStop {
			continue
		}
		if in.Want == service.WantPrepare {
			in.Resources = ci.Resources{} // it never held them
		}
		in.Want = service.WantStop
		in.WantSince = x.stamp.Cluster
	}
	x.putService(s)
}

// endProbation keeps the present volumes of a key, because they may now get writes.
func (x *tx) endProbation(k service.Key) {
	for _, old := range x.view().VolumesOf(k) {
		if old.Probation != nil {
			volume := *old
			volume.Probation = nil
			x.t.volumes.put(volume.ID, &volume)
		}
	}
}

// UndoVolume puts a retained copy back into service, and retains the volume that it replaces. The other volumes
// of the service return to the copy's host with it. For a volume that is Superseded, it accepts the old data.
type UndoVolume struct {
	Copy string // ID
	// Failure is set by the leader, and says why the service does not start on a volume that is on probation.
	Failure string `json:",omitempty"`
}

// Name returns "volume.undo".
func (*UndoVolume) Name() string { return "volume.undo" }

func (o *UndoVolume) subject(t *tables) (ci.TenantID, string, bool) {
	volume, ok := t.volumes.get(o.Copy)
	if !ok {
		return "", "", false
	}
	return volume.Tenant, volume.ID, true
}

// PlanUndo returns the copies that UndoVolume would swap in, the given one first.
func (d Data) PlanUndo(id string) ([]*service.Volume, error) {
	first, ok := d.v.t.volumes.get(id)
	if !ok || first.Deleting || first.Retained == nil {
		return nil, ci.FieldErrorf(ci.NotFound, "volume", "that copy is no longer retained; see `slipway volume ls`")
	}
	if !d.Reachable(first.Agent) {
		return nil, ci.Errorf(ci.Conflict, "the copy is on agent %s, which is unreachable", first.AgentName)
	}
	if err := d.checkIdle(first.Key); err != nil {
		return nil, err
	}
	copies := []*service.Volume{first}
	dep := d.mounting(service.VolumeRef{Key: first.Key, Name: first.Mount()})
	for _, other := range d.v.VolumesOf(first.Key) {
		if !mounts(dep, other.Name) || other.Name == first.Mount() || other.Agent == first.Agent {
			continue
		}
		candidates := d.Retained(service.VolumeRef{Key: first.Key, Name: other.Name})
		i := slices.IndexFunc(candidates, func(c *service.Volume) bool { return c.Agent == first.Agent && !c.Retained.Unproven })
		if i < 0 {
			return nil, ci.Errorf(ci.Conflict, "the volumes of a service share a host, and volume %s has no copy on agent %s; "+
				"run `slipway service move --to %[2]s` first", other.Name, first.AgentName)
		}
		copies = append(copies, candidates[i])
	}
	return copies, nil
}

func (d Data) canUndo(onProbation *service.Volume) bool {
	_, err := d.PlanUndo(onProbation.Probation.Previous)
	return err == nil
}

func (o *UndoVolume) apply(x *tx) error {
	v := x.view()
	if old, ok := x.t.volumes.get(o.Copy); ok && old.Superseded {
		volume := *old
		volume.Superseded = false
		volume.Generation = max(x.stamp.Wall.UnixNano(), generationOf(old)+1)
		x.t.volumes.put(volume.ID, &volume)
		x.record(ci.AuditEntry{Tenant: volume.Tenant, After: describeVolume(&volume)}, true)
		return nil
	}
	copies, err := DataOf(v).PlanUndo(o.Copy)
	if err != nil {
		return err
	}
	first := copies[0]
	reason := "replaced by an undo"
	if o.Failure != "" {
		present := v.Volume(first.Key, first.Mount())
		if present == nil || present.Probation == nil || present.Probation.Previous != first.ID {
			return ci.Errorf(ci.Conflict, "volume %s is not on probation", first.Mount())
		}
		reason = "replaced because the service did not start on it"
		x.revokeTransfer(present.Probation.Transfer, "the service did not start on the new volume, so the previous one has returned: "+o.Failure)
	}
	for _, volume := range copies {
		returning := *volume
		if v.Level() >= setupLevel {
			returning.History = volume.History.Without(time.Unix(0, generationOf(volume)), x.stamp.Wall)
		}
		x.swapIn(returning, reason, "")
		x.record(ci.AuditEntry{Tenant: volume.Tenant, After: describeVolume(volume), Reason: o.Failure}, true)
	}
	if !x.useImageOf(first.Key, first.Retained.Deployment) && first.Setup != nil {
		x.returnToImage(first.Key, first.Setup)
	}
	return nil
}

// revokeTransfer marks a transfer as failed after it has succeeded, with the deployment of an upgrade.
func (x *tx) revokeTransfer(id, reason string) {
	old := DataOf(x.view()).Transfer(id)
	if old == nil || old.State != service.TransferSucceeded {
		return
	}
	t := *old
	t.State = service.TransferFailed
	t.Error = ci.Cut(reason, service.MaxMessage)
	x.t.transfers.put(t.ID, &t)
	if dep := x.view().Deployment(t.Volume.Key, t.Deployment); dep != nil && t.Kind == service.TransferUpgrade {
		failed := *dep
		failed.Phase = service.PhaseFailed
		failed.Reason = t.Error
		x.t.deployments.put(deploymentKey{dep.Key, dep.Number}, &failed)
	}
}

// ExpireVolume takes the step that Data.Expiry returns for a retained volume, if it is due.
type ExpireVolume struct{ ID string }

// Name returns "volume.expire".
func (*ExpireVolume) Name() string { return "volume.expire" }

// Expiry returns when a retained volume needs ExpireVolume, or false while nothing may happen to it. The period
// starts when its host is reachable. The copy outlasts it while the volume that replaced it is lost or unproven.
func (d Data) Expiry(volume *service.Volume) (time.Time, bool) {
	if volume.Retained == nil || volume.Deleting {
		return time.Time{}, false
	}
	host := d.v.Agent(volume.Agent)
	silent := host != nil && host.State == ci.AgentSilent
	if volume.Retained.Until.IsZero() {
		return time.Time{}, !silent
	}
	present := d.v.Volume(volume.Key, volume.Mount())
	needed := present != nil && (present.Probation != nil || present.Superseded || !d.Reachable(present.Agent))
	if d.overQuota(volume) {
		return time.Unix(0, volume.Generation), !silent
	}
	return volume.Retained.Until, !silent && !needed
}

func (o *ExpireVolume) apply(x *tx) error {
	old, ok := x.t.volumes.get(o.ID)
	if !ok {
		return nil
	}
	at, allowed := DataOf(x.view()).Expiry(old)
	switch {
	case !allowed || at.After(x.stamp.Wall):
		return ci.Errorf(ci.Conflict, "%s has not expired", describeVolume(old))
	case at.IsZero():
		volume := *old
		volume.Retained = new(*old.Retained)
		volume.Retained.Until = x.stamp.Wall.Add(retention)
		x.t.volumes.put(volume.ID, &volume)
	default:
		x.deleteVolume(old)
	}
	return nil
}
