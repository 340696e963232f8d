package backups

import (
	"slices"

	"github.com/slipway-ci/slipway/coordinator/data/backupstatus"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// This file has the rules for backups that no service file has asked for. They must not overload a host,
// or displace the backups that a file has asked for.

// defaultRetryFactor keeps a default backup that fails late, such as at the quota, from reading its volume all day.
const defaultRetryFactor = 10

// mustWait reports whether a default backup that is due cannot start yet. A host takes first backups one at
// a time, because all are due at the moment of an upgrade. Later ones are spread over the day.
func mustWait(v *state.View, status *backupstatus.Status) bool {
	if status.Obstacle != nil {
		return true
	}
	volume := v.Volume(status.Volume.Key, status.Volume.Name)
	if !status.First || volume == nil {
		return false
	}
	return slices.ContainsFunc(state.DataOf(v).AllTransfers(), func(t *service.Transfer) bool {
		return t.Agent == volume.Agent && t.State.Active()
	})
}

// keptByDefault returns how many backups each of a tenant's volumes keeps by default. That is fewer than usual if the quota
// is small: a backup is complete before an old one expires, so a full quota would stop all backups of the tenant.
func keptByDefault(v *state.View, tenant ci.TenantID) int {
	data := state.DataOf(v)
	used, quota := data.Usage(tenant)
	sizes := map[service.VolumeRef]int64{} // of the largest default backup
	var otherSize int64                    // of the largest other backup, of which one more must fit
	for _, t := range data.TenantTransfers(tenant) {
		byDefault := t.Scheduled && data.Policy(t.Volume) == nil && v.Service(t.Volume.Key) != nil
		switch {
		case !t.Good():
		case byDefault:
			sizes[t.Volume] = max(sizes[t.Volume], t.Progress.Stored)
			used -= t.Progress.Stored
		default:
			otherSize = max(otherSize, t.Progress.Stored)
		}
	}
	var round int64
	for _, size := range sizes {
		round += size
	}
	const extra = 2 // the next backup, and the last verified one
	fit := (quota-used-otherSize)/max(round, 1) - extra
	return int(min(max(fit, 1), service.DefaultKeptBackups))
}
