package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() {
	addOp[StartBackup](4)
	addOp[SetBackupQuota](4)
}

// StartBackup starts a backup of a volume. It is idempotent by ID.
type StartBackup struct {
	ID       string
	Volume   service.VolumeRef
	Identity ci.Sealed
	// Scheduled records a backup that cannot start as failed, instead of refusing it.
	Scheduled bool `json:",omitempty"`
	// Last is that of service.Transfer.
	Last bool `json:",omitempty"`
	// Files copies the volume's files although it could be dumped.
	Files bool `json:",omitempty"`
}

// Name returns "backup.start".
func (*StartBackup) Name() string { return "backup.start" }

// PlanBackup returns the backup of a volume that could start now, without its ID, key and times.
func (d Data) PlanBackup(ref service.VolumeRef) (*service.Transfer, error) {
	return d.PlanStart(&StartBackup{Volume: ref})
}

// PlanStart is PlanBackup for an op. Unless it is scheduled, a backup that cannot be a dump copies the files.
// A scheduled one fails instead, so that the copies of a broken database do not displace its good backups.
func (d Data) PlanStart(o *StartBackup) (*service.Transfer, error) {
	ref := o.Volume
	volume := d.v.Volume(ref.Key, ref.Name)
	dep := d.mounting(ref)
	mayCopy := !o.Scheduled && volume != nil && d.copiesAlone(volume)
	switch {
	case ref.Key.Sandbox != "":
		return nil, ci.Errorf(ci.Invalid, "the volumes of a sandbox have no backups")
	case volume == nil && d.Database(ref.Key.Companion(ref.Name)) != nil:
		return nil, ci.FieldErrorf(ci.NotFound, "volume", "the volume of resource %s is %s/%s",
			ref.Name, ref.Key.Companion(ref.Name), service.DatabaseVolume)
	case volume == nil || !volume.Created || volume.Deleting:
		return nil, ci.FieldErrorf(ci.NotFound, "volume", "volume %s does not exist; see `slipway volume ls`", ref)
	case volume.Superseded:
		return nil, ci.Errorf(ci.Conflict, "volume %s is outdated; see `slipway volume ls`", ref)
	case dep == nil && !mayCopy:
		return nil, ci.Errorf(ci.Conflict, "no deployment mounts volume %s; deploy a release that does", ref)
	}
	if why := d.cannotTransfer(d.v.Agent(volume.Agent)); why != "" {
		return nil, ci.Errorf(ci.Conflict, "the volume is on agent %s, which %s", volume.AgentName, why)
	}
	t := &service.Transfer{
		Volume: ref, Tenant: volume.Tenant, Format: service.FormatFiles, History: volume.History,
		Guarded: d.WhyPrivate(volume.Tenant, ref.Key) != "", VolumeID: volume.ID, Agent: volume.Agent, AgentName: volume.AgentName,
	}
	if mayCopy && (dep == nil || o.Files || d.Dumper(dep) == nil) {
		t.Setup = d.databaseOf(volume)
	} else {
		t.Format = d.Method(dep, ref.Name).Format
		t.Deployment = dep.Number
		t.Setup = d.setupOf(dep, ref.Name)
	}
	if d.v.Level() >= dataLevel {
		t.Revision = d.revision(volume.Agent)
		t.Origin = cmp.Or(volume.Origin, volume.ID)
		t.Image = d.Image(ref.Key, t.Deployment)
	}
	if t.Format != string(service.Postgres) { // an older agent can restore it
		t.Revision = min(t.Revision, 1)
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

// copiesAlone reports whether a volume's files can be backed up without a deployment.
func (d Data) copiesAlone(volume *service.Volume) bool {
	return d.v.Level() >= setupLevel && volume.Current() && d.revision(volume.Agent) > 0
}

// cannotTransfer completes "agent NAME ...", or returns "" for an agent that can back up and restore.
func (d Data) cannotTransfer(a *ci.Agent) string {
	switch {
	case a == nil || a.State == ci.AgentGone:
		return "has left the cluster"
	case a.Away():
		return "is unreachable"
	case !slices.Contains(a.Capabilities, capServiceData):
		return "is too old for backups; upgrade it"
	}
	return ""
}

// revision returns the highest service.Transfer.Revision that the cluster and an agent support.
func (d Data) revision(id ci.AgentID) int {
	a := d.v.Agent(id)
	if a == nil || d.v.Level() < dataLevel || !slices.Contains(a.Capabilities, ci.CapDataCare) {
		return 0
	}
	if d.v.Level() < setupLevel || !slices.Contains(a.Capabilities, ci.CapDataInventory) {
		return 1
	}
	return 2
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
	t, problem := data.PlanStart(o)
	if policy := data.Policy(o.Volume); problem == nil && o.Scheduled && policy != nil && policy.Continuous {
		t.Format = service.FormatPostgresBase
		if t.Revision == 0 {
			problem = ci.Errorf(ci.Conflict, "agent %s is too old for continuous backups; upgrade it", t.AgentName)
		}
	}
	if problem != nil {
		if !o.Scheduled || data.Policy(o.Volume) == nil {
			return problem
		}
		t = &service.Transfer{Volume: o.Volume, Tenant: x.view().Service(o.Volume.Key.Owner()).Tenant, Cleaned: true}
	}
	t.ID, t.Identity, t.Scheduled = o.ID, o.Identity, o.Scheduled
	t.Last = o.Last
	x.startTransfer(t)
	x.record(ci.AuditEntry{Tenant: t.Tenant, After: describeTransfer(t)}, false)
	if problem != nil {
		x.failTransfer(t, problem.Error())
	}
	return nil
}

// SetBackupQuota limits the stored size of a tenant's backups. Zero is DefaultBackupQuota.
type SetBackupQuota struct {
	Tenant ci.TenantID
	Bytes  int64
	// Retained sets the quota of retained volumes instead.
	Retained bool `json:",omitempty"`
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
	if o.Retained {
		t.RetainedQuota = o.Bytes
		x.retainedChanged(t.ID)
	} else {
		t.BackupQuota = o.Bytes
	}
	x.t.tenants.put(t.ID, &t)
	x.changes.tenants[t.ID] = struct{}{}
	describe := func(t *ci.Tenant) string {
		if o.Retained {
			return fmt.Sprintf("%d MiB of retained volumes", cmp.Or(t.RetainedQuota, defaultRetainedQuota)>>20)
		}
		return fmt.Sprintf("%d MiB of backups", cmp.Or(t.BackupQuota, DefaultBackupQuota)>>20)
	}
	x.record(ci.AuditEntry{Tenant: t.ID, Before: describe(old), After: describe(&t)}, false)
	return nil
}
