package state

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// DefaultBackupQuota is the stored size of a tenant's backups, unless an administrator sets another.
const DefaultBackupQuota = 100 << 30

// Index positions.
const (
	transfersByVolume = 0 // key, volume, start, ID
	transfersByTenant = 1 // tenant, ID
	transfersBySecret = 2 // secret version, ID
)

var transferTable = register(tableSpec[string, *service.Transfer]{
	name: "transfer", field: func(t *tables) **table[string, *service.Transfer] { return &t.transfers },
	less: cmp.Less[string], key: func(t *service.Transfer) string { return t.ID },
	indexes: indexed(
		func(t *service.Transfer, emit func(string)) {
			emit(join(t.Volume.Key.String(), t.Volume.Name, sortable(ci.ClusterTime(transferRank(t).UnixNano())), t.ID))
		},
		func(t *service.Transfer, emit func(string)) { emit(join(string(t.Tenant), t.ID)) },
		func(t *service.Transfer, emit func(string)) {
			if t.Setup == nil || !t.Good() {
				return
			}
			for _, s := range t.Setup.Secrets {
				emit(join(secretVersionKey(s.ID, s.Version), t.ID))
			}
		},
	),
	watched: true,
	events: func(r *recorder, old, now *service.Transfer) {
		// Progress concerns no loop.
		if old == nil || now == nil || old.State != now.State || old.Cataloged != now.Cataloged || old.Archiving() != now.Archiving() {
			r.x.changes.touchService(cmp.Or(now, old).Volume.Key)
		}
	},
})

// Transfer returns a backup or restore, or nil.
func (d Data) Transfer(id string) *service.Transfer {
	t, _ := d.v.t.transfers.get(id)
	return t
}

// AllTransfers returns the backups and restores of all tenants.
func (d Data) AllTransfers() []*service.Transfer { return rowsOf(d.v.t.transfers) }

// TransfersOf returns the backups and restores of all volumes of a key.
func (d Data) TransfersOf(k service.Key) []*service.Transfer {
	return d.transfersAt(transfersByVolume, k.String())
}

// TenantTransfers returns the backups and restores of a tenant.
func (d Data) TenantTransfers(tenant ci.TenantID) []*service.Transfer {
	return d.transfersAt(transfersByTenant, string(tenant))
}

// Transfers returns the backups and restores of a volume, newest first.
func (d Data) Transfers(ref service.VolumeRef) []*service.Transfer {
	return d.transfersAt(transfersByVolume, join(ref.Key.String(), ref.Name))
}

func (d Data) transfersAt(index int, prefix string) (list []*service.Transfer) {
	d.v.t.transfers.indexes[index].ascend(prefix+sep, func(s string) bool {
		parts := split(s)
		list = append(list, d.Transfer(parts[len(parts)-1]))
		return true
	})
	slices.Reverse(list)
	return list
}

func firstTransfer(list []*service.Transfer, match func(*service.Transfer) bool) *service.Transfer {
	if i := slices.IndexFunc(list, match); i >= 0 {
		return list[i]
	}
	return nil
}

// LastGood returns the newest complete backup of a tenant's volume, or nil.
func (d Data) LastGood(tenant ci.TenantID, ref service.VolumeRef) *service.Transfer {
	return firstTransfer(d.Transfers(ref), func(t *service.Transfer) bool { return t.Good() && t.Tenant == tenant })
}

// MostRecent returns the backup of Latest.
func (d Data) MostRecent(tenant ci.TenantID, ref service.VolumeRef) (best *service.Transfer) {
	best, _ = d.Latest(tenant, ref)
	return best
}

// Reader returns a restore that is reading a backup, or nil.
func (d Data) Reader(backup *service.Transfer) *service.Transfer {
	return firstTransfer(d.TenantTransfers(backup.Tenant), func(t *service.Transfer) bool {
		return t.Source == backup.ID && t.State.Active() && t.Replaces()
	})
}

// Usage returns the stored size of a tenant's backups, including those in progress, and its quota.
func (d Data) Usage(tenant ci.TenantID) (used, quota int64) {
	for _, t := range d.TenantTransfers(tenant) {
		if t.Good() || t.IsBackup() && t.State.Active() {
			used += t.Progress.Stored
		}
		if t.Good() && t.WAL != nil {
			used += t.WAL.Stored
		}
	}
	if t := d.v.Tenant(tenant); t != nil {
		quota = t.BackupQuota
	}
	return used, cmp.Or(quota, DefaultBackupQuota)
}

// Policy returns the key `backup` of a volume, or nil. It belongs to the deployment of the owner that serves.
// Package backupstatus has the schedule that applies.
func (d Data) Policy(ref service.VolumeRef) *service.BackupPolicy {
	s := d.v.Service(ref.Key.Owner())
	if s == nil || s.Current == 0 || s.Removing || ref.Key.Sandbox != "" {
		return nil
	}
	resource := ref.Key.Resource()
	return d.v.Deployment(s.Key, s.Current).Config.Backup(cmp.Or(resource, ref.Name), resource != "")
}

// Method returns how a deployment's volume is backed up.
func (d Data) Method(dep *service.Deployment, volume string) service.BackupMethod {
	if dep.Config.Runs != "" {
		return dep.Config.Runs.Method()
	}
	if p := dep.Config.Backup(volume, false); p != nil && len(p.Dump) > 0 {
		return service.BackupMethod{Format: service.FormatDump, Dump: p.Dump, Restore: p.Restore}
	}
	return service.BackupMethod{Format: service.FormatFiles}
}

func mounts(dep *service.Deployment, volume string) bool {
	return dep != nil && slices.ContainsFunc(dep.Config.Volumes, func(m service.Mount) bool { return m.Name == volume })
}

// mounting returns the deployment that serves with a volume, or else the one that is rolling out with it, or nil.
func (d Data) mounting(ref service.VolumeRef) *service.Deployment {
	if s := d.v.Service(ref.Key); s != nil && !s.Removing {
		for _, dep := range d.v.activeDeployments(s) {
			if mounts(dep, ref.Name) {
				return dep
			}
		}
	}
	return nil
}

// Dumper returns the healthy instance in which a volume's dump command runs, or nil.
func (d Data) Dumper(dep *service.Deployment) *service.Instance {
	s := d.v.Service(dep.Key)
	for i := range s.Instances {
		if in := &s.Instances[i]; in.Deployment == dep.Number && in.Serves() && in.Process == "" {
			return in
		}
	}
	return nil
}

// WhyPrivate says why a member may not read or replace the data of a service or its databases, or returns "".
func (d Data) WhyPrivate(tenant ci.TenantID, k service.Key) string {
	k = k.Owner()
	if env := d.v.Environment(k.Environment); env != nil && env.Tier == service.TierProduction {
		return env.Name + " is a production environment"
	}
	if d.v.GuardOf(tenant, k).Any() {
		return k.String() + " is guarded by a policy or by approvals"
	}
	if s := d.v.Service(k); s != nil {
		for _, dep := range d.v.activeDeployments(s) {
			if why := d.v.WhyGuarded(dep); why != "" {
				return k.String() + " is guarded: " + why
			}
			if secret := d.v.ProtectedSecret(dep); secret != nil {
				return k.String() + " uses the protected " + secret.ID.String()
			}
		}
	}
	return ""
}

// checkDataFrom decides whether a deployment may start from the backups of another environment.
func (d Data) checkDataFrom(dep *service.Deployment) error {
	from := service.Key{Environment: dep.Config.DataFrom, Service: dep.Key.Service}
	switch {
	case d.v.Environment(from.Environment) == nil:
		return noEnvironment(from.Environment)
	case dep.Key.Sandbox == "":
		return ci.FieldErrorf(ci.Invalid, "data_from", "environment %s holds the sandboxes of pull requests; deploy to another environment",
			dep.Key.Environment)
	}
	if why := d.WhyPrivate(dep.Tenant, from); why != "" {
		return ci.FieldErrorf(ci.Forbidden, "data_from", "a sandbox cannot start from a backup of %s, because %s", from.Environment, why)
	}
	return nil
}

// Seed returns the backup from which a sandbox's volume starts, or nil if the volume starts empty.
func (d Data) Seed(dep *service.Deployment, volume string) *service.Transfer {
	if dep.Config.DataFrom == "" {
		return nil
	}
	from := service.Key{Environment: dep.Config.DataFrom, Service: dep.Key.Service}
	ref := service.VolumeRef{Key: from, Name: volume}
	newest := d.LastGood(dep.Tenant, ref)
	if newest == nil || d.DiscardedAfter(newest).IsZero() {
		return newest
	}
	latest, _ := d.Latest(dep.Tenant, ref)
	return latest
}

// Unseeded returns the volumes of a sandbox that must be restored before it starts.
func (d Data) Unseeded(dep *service.Deployment) (refs []service.VolumeRef) {
	for _, m := range dep.Config.Volumes {
		if volume := d.v.Volume(dep.Key, m.Name); (volume == nil || volume.Deleting) && d.Seed(dep, m.Name) != nil {
			refs = append(refs, service.VolumeRef{Key: dep.Key, Name: m.Name})
		}
	}
	return refs
}

// Assignment describes to a transfer's agent the instance that dumps the volume, or else a container of the service.
func (d Data) Assignment(t *service.Transfer) (service.Assignment, error) {
	dep := d.DeploymentFor(t)
	agent := d.v.Agent(t.Agent)
	if dep == nil || agent == nil {
		return service.Assignment{}, ci.Errorf(ci.NotFound, "its service or agent was removed")
	}
	in := &service.Instance{ID: service.InstanceID(t.ID), Want: service.WantStop}
	if dep.Number == 0 {
		return d.v.assignmentOf(agent, dep, &t.Setup.Release, in), nil
	}
	if t.IsBackup() && t.Format != service.FormatFiles {
		if in = d.Dumper(dep); in == nil {
			return service.Assignment{}, ci.Errorf(ci.Invalid, "%s has no healthy instance to run the dump command", dep.Key)
		}
	}
	return d.v.assignment(agent, dep, in), nil
}
