package state

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// markOf returns what the host of a volume must store, or false for one that is being filled or deleted.
func markOf(v *service.Volume) (service.VolumeMark, bool) {
	retired := v.Retained != nil && !v.Retained.Unproven
	return service.VolumeMark{Generation: generationOf(v), Retired: retired}, v.Current() || (retired && !v.Deleting)
}

// volumeIsNews is true for a volume that was just created, that a restored snapshot lacks
// or describes as it once was, or whose host has rejoined under a new identity.
func (v *View) volumeIsNews(a *ci.Agent, r service.VolumeReport) bool {
	env := v.Environment(r.Key.Environment)
	if env == nil || !env.HasPool(a.Pool) || !v.Pool(a.Pool).Serves(r.Tenant) {
		return false
	}
	raisesLevel := v.Level() < dataLevel && r.Mark.Generation != 0
	known, ok := v.t.volumes.get(r.ID)
	switch {
	case !ok:
		return v.mayAdopt(r, raisesLevel || v.Level() >= dataLevel)
	case known.Agent == a.ID:
		return !known.Created || raisesLevel || v.markIsNewer(known, r.Mark) || v.sizeIsNews(known, r)
	default:
		holder := v.Agent(known.Agent)
		return known.Tenant == r.Tenant && (holder == nil || holder.State == ci.AgentGone)
	}
}

func (v *View) sizeIsNews(known *service.Volume, r service.VolumeReport) bool {
	return v.Level() >= setupLevel && known.Retained != nil && r.Bytes > 0 && r.Bytes != known.Retained.Bytes
}

// mayAdopt decides about an unknown volume. Databases and second copies need dataLevel.
func (v *View) mayAdopt(r service.VolumeReport, atDataLevel bool) bool {
	owner := v.ServiceOwner(r.Key.Service)
	if r.Key.Sandbox != "" || v.Tenant(r.Tenant) == nil || cmp.Or(owner, r.Tenant) != r.Tenant {
		return false
	}
	names := []string{r.Name, r.Key.Service}
	if atDataLevel && r.Key.Resource() != "" {
		names = []string{r.Name, r.Key.Owner().Service, r.Key.Resource()}
	}
	for _, name := range names {
		if service.CheckName("volume", name) != nil {
			return false
		}
	}
	present := v.Volume(r.Key, r.Name)
	hasPlace := present == nil || (atDataLevel && present.Tenant == r.Tenant)
	return hasPlace && checkID("volume", r.ID) == nil
}

// trustsMarks reports whether the state's knowledge of a key may be older than its hosts'.
func (v *View) trustsMarks(k service.Key) bool {
	s := v.Service(k)
	return s == nil || s.Restore != nil
}

func (v *View) markIsNewer(known *service.Volume, mark service.VolumeMark) bool {
	return mark.Generation > max(generationOf(known), 0) && (mark.Retired || v.trustsMarks(known.Key))
}

func (x *tx) reportVolume(a *ci.Agent, report service.VolumeReport) {
	v := x.view()
	volume := service.Volume{ID: report.ID, Key: report.Key, Name: report.Name, Tenant: report.Tenant, CreatedAt: x.stamp.Wall}
	known, isKnown := x.t.volumes.get(report.ID)
	if isKnown {
		volume = *known
	}
	adopted := volume.Agent != a.ID
	volume.Agent = a.ID
	volume.AgentName = a.Name
	volume.Created = true
	if adopted {
		x.record(ci.AuditEntry{Action: "volume.adopt", Tenant: volume.Tenant, After: describeVolume(&volume)}, true)
	}
	if adopted && volume.Retained != nil { // the period starts with the host's return
		volume.Retained = new(*volume.Retained)
		volume.Retained.Until = x.stamp.Wall.Add(retention)
	}
	if v.sizeIsNews(&volume, report) {
		volume.Retained = new(*volume.Retained)
		volume.Retained.Bytes = report.Bytes
		x.retainedChanged(volume.Tenant)
	}
	if v.Level() < dataLevel || (isKnown && !v.markIsNewer(known, report.Mark)) {
		x.t.volumes.put(volume.ID, &volume)
		return
	}
	ref := service.VolumeRef{Key: volume.Key, Name: volume.Mount()}
	before := v.Volume(ref.Key, ref.Name)
	x.placeByMark(volume, report)
	after := x.view().Volume(ref.Key, ref.Name)
	same := before != nil && after != nil && before.ID == after.ID && before.Deleting == after.Deleting
	if !same && after != nil {
		x.announceVolume(ci.NotifyVolumeReplaced, ref, "found on agent "+a.Name)
	}
}

// placeByMark decides whether a volume that the state has forgotten or misjudged is the current one.
func (x *tx) placeByMark(volume service.Volume, report service.VolumeReport) {
	v := x.view()
	mark := report.Mark
	volume.Name = volume.Mount()
	volume.Deleting = false
	volume.Retained = nil
	volume.Probation = nil
	volume.Generation = max(mark.Generation, 1) // one that an older agent wrote yields to any mark
	present := v.Volume(volume.Key, volume.Name)
	if present != nil && report.Copied {
		volume.Origin = cmp.Or(volume.Origin, present.Origin, present.ID)
	}
	const found = "found on its host, and not in use"
	switch {
	case report.Copied && mark.Generation == 0:
		x.retireVolume(&volume, "found on its host, and possibly incomplete", 0)
	case present == nil || present.ID == volume.ID:
		// A retired volume takes the place until its successor is reported, so that no empty one is created.
		volume.Superseded = mark.Retired
		x.t.volumes.put(volume.ID, &volume)
	case mark.Retired || mark.Generation < generationOf(present) || !(present.Superseded || v.trustsMarks(volume.Key)):
		x.retireVolume(&volume, found, volume.Generation)
	default:
		x.retireVolume(present, "replaced after the restored snapshot", mark.Generation)
		x.t.volumes.put(volume.ID, &volume)
		x.dropUsersElsewhere(&volume)
	}
}

// dropUsersElsewhere forgets the replicas that a snapshot has on another host than their volume.
func (x *tx) dropUsersElsewhere(volume *service.Volume) {
	v := x.view()
	if v.Service(volume.Key) == nil {
		return
	}
	s := editService(v.Service(volume.Key))
	s.Instances = slices.DeleteFunc(s.Instances, func(in service.Instance) bool {
		return in.Agent != volume.Agent && !in.Task && in.Process == "" && mounts(v.Deployment(s.Key, in.Deployment), volume.Name)
	})
	x.putService(s)
}

// unreportedHost returns a host that may have the volumes of a deployment, although the restored snapshot lacks them.
func (d Data) unreportedHost(dep *service.Deployment) *ci.Agent {
	creates := slices.ContainsFunc(dep.Config.Volumes, func(m service.Mount) bool { return d.v.Volume(dep.Key, m.Name) == nil })
	if !creates || dep.Key.Sandbox != "" {
		return nil
	}
	for _, h := range d.v.Hosts() {
		a := d.v.Agent(h.Agent)
		if h.AwaitedUntil != 0 && d.v.Environment(dep.Key.Environment).HasPool(a.Pool) {
			return a
		}
	}
	return nil
}
