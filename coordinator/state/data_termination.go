package state

import (
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// Leaving reports whether a host has had a termination notice.
func (d Data) Leaving(id ci.AgentID) bool {
	host := d.v.Host(id)
	return host != nil && host.Leaving
}

// RefusesVolumes says why a host gets no new volume, or returns "". Placement, moves and restores all ask it.
func (d Data) RefusesVolumes(a *ci.Agent) string {
	switch {
	case a.Temporary:
		return fmt.Sprintf("agent %s is a temporary host, which gets no new volume", a.Name)
	case d.Leaving(a.ID):
		return fmt.Sprintf("agent %s is about to be terminated, and gets no new volume", a.Name)
	}
	return ""
}

// pickVolumeHost is pickHost for a volume that stays.
func (d Data) pickVolumeHost(dep *service.Deployment, present, requested ci.AgentID, eligible func(*ci.Agent) bool) (*ci.Agent, error) {
	host, err := d.pickHost(dep, present, requested, func(a *ci.Agent) bool { return eligible(a) && d.RefusesVolumes(a) == "" })
	if err == nil {
		return host, nil
	}
	refusing, _ := d.pickHost(dep, present, requested, eligible)
	switch {
	case refusing == nil:
		return nil, err
	case requested != "":
		return nil, ci.FieldErrorf(ci.Invalid, "agent", "%s", d.RefusesVolumes(refusing))
	}
	return nil, ci.Errorf(ci.Exhausted, "environment %s has no other host for the volumes of %s: %s",
		dep.Key.Environment, dep.Key, d.RefusesVolumes(refusing))
}

// ClosingSince returns since when a volume's host has waited for last backups, or the zero time.
// The volumes of a sandbox have no backups.
func (d Data) ClosingSince(volume *service.Volume) time.Time {
	host := d.v.Host(volume.Agent)
	if host == nil || !host.Closing || !d.Reachable(volume.Agent) {
		return time.Time{}
	}
	mounted := d.mounting(service.VolumeRef{Key: volume.Key, Name: volume.Name}) != nil
	readable := mounted || d.copiesAlone(volume)
	if !volume.Current() || !volume.Created || !readable || volume.Key.Sandbox != "" {
		return time.Time{}
	}
	return time.Unix(0, host.ClosingSince)
}

// AwaitingLastBackup returns a key's volumes that are on a closing host, and whose last backup has not succeeded yet.
func (d Data) AwaitingLastBackup(k service.Key) []*service.Volume {
	return slices.DeleteFunc(d.v.VolumesOf(k), func(volume *service.Volume) bool {
		since := d.ClosingSince(volume)
		return since.IsZero() || slices.ContainsFunc(d.Transfers(service.VolumeRef{Key: k, Name: volume.Name}), func(t *service.Transfer) bool {
			return t.Good() && t.Last && !t.StartedAt.Before(since)
		})
	})
}

// HoldsWriters says why a service must not run, or returns "". What it wrote after the last backup of
// its files or its PostgreSQL database would be lost. A dump command needs the service, which then keeps running.
func (d Data) HoldsWriters(k service.Key) (why string) {
	volumes := d.v.VolumesOf(k)
	for _, db := range d.DatabasesOf(k) {
		if db.Type == service.Postgres {
			volumes = append(volumes, d.v.VolumesOf(db.Key)...)
		}
	}
	for _, volume := range volumes {
		if d.ClosingSince(volume).IsZero() {
			continue
		}
		dep := d.mounting(service.VolumeRef{Key: volume.Key, Name: volume.Name})
		if dep == nil {
			continue
		}
		if volume.Key == k && d.Method(dep, volume.Name).Format != service.FormatFiles {
			return ""
		}
		why = fmt.Sprintf("the service is stopped for the last backup of volume %s/%s, because agent %s is about to be terminated",
			volume.Key, volume.Name, volume.AgentName)
	}
	return why
}
