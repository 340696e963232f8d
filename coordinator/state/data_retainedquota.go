package state

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// defaultRetainedQuota is the size of a tenant's retained volumes, unless an administrator sets another.
	defaultRetainedQuota = 100 << 30
	// maxRetained is the number of retained copies of a volume at which users can add no more.
	maxRetained = 20
	// maxRetainedOverQuota replaces it beyond the quota. It allows a restore to the wrong time, and then one to the right time.
	maxRetainedOverQuota = 2
	// movedReason starts the Retention.Reason of a copy that a move has left.
	movedReason = "replaced by a move to agent "
)

// RetainedUsage returns the size of a tenant's retained volumes, and its quota.
func (d Data) RetainedUsage(tenant ci.TenantID) (used, quota int64) {
	for _, volume := range d.retainedOf(tenant) {
		used += volume.Retained.Bytes
	}
	t := d.v.Tenant(tenant)
	if t != nil {
		quota = t.RetainedQuota
	}
	return used, cmp.Or(quota, defaultRetainedQuota)
}

func (d Data) retainedOf(tenant ci.TenantID) []*service.Volume {
	return slices.DeleteFunc(d.v.Volumes(), func(v *service.Volume) bool { return v.Retained == nil || v.Deleting || v.Tenant != tenant })
}

// checkRetained refuses an operation that would retain another copy. The quota never stops the restore of a lost volume.
func (d Data) checkRetained(ref service.VolumeRef) error {
	copies := d.Retained(ref)
	if len(copies) >= maxRetained {
		return ci.Errorf(ci.Exhausted, "volume %s has %d retained copies, which is the limit; delete one with `slipway volume rm`", ref, maxRetained)
	}
	present := d.v.Volume(ref.Key, ref.Name)
	if len(copies) < maxRetainedOverQuota || present == nil || !d.Reachable(present.Agent) {
		return nil
	}
	used, quota := d.RetainedUsage(present.Tenant)
	if used <= quota {
		return nil
	}
	return ci.Errorf(ci.Exhausted, "volume %s has %d retained copies, and those of tenant %s take %d MiB of its quota of %d MiB; "+
		"delete one with `slipway volume rm`, or ask an administrator to run `slipway tenant quota --retained`",
		ref, len(copies), present.Tenant, used>>20, quota>>20)
}

// redundant reports whether a volume that is in service continues all the data of a retained copy.
func (d Data) redundant(retained *service.Volume) bool {
	present := d.v.Volume(retained.Key, retained.Mount())
	if present == nil || present.Deleting || present.Probation != nil || present.Superseded || !d.Reachable(present.Agent) {
		return false
	}
	retired := time.Unix(0, retained.Generation)
	continues := cmp.Or(present.Origin, present.ID) == cmp.Or(retained.Origin, retained.ID) && present.History.Diverges(retired, retired).IsZero()
	return continues && strings.HasPrefix(retained.Retained.Reason, movedReason)
}

// overQuota reports whether the quota ends a copy's retention. It takes only redundant copies, the oldest first.
func (d Data) overQuota(retained *service.Volume) bool {
	if retained.Retained.Bytes == 0 || !d.redundant(retained) {
		return false
	}
	used, quota := d.RetainedUsage(retained.Tenant)
	for _, other := range d.retainedOf(retained.Tenant) {
		if other.Generation < retained.Generation && d.redundant(other) {
			used -= other.Retained.Bytes
		}
	}
	return used > quota
}

// retainedChanged has the leader check a tenant's copies against its quota.
func (x *tx) retainedChanged(tenant ci.TenantID) {
	for _, volume := range DataOf(x.view()).retainedOf(tenant) {
		x.changes.touchService(volume.Key)
	}
}
