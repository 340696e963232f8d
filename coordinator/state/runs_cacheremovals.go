package state

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() { addOp[RemoveCaches](6) }

// maxCacheRemovals is how many removals a tenant keeps. Each assignment of a step with a cache carries them.
const maxCacheRemovals = 100

// cacheRemovals holds a tenant's latest removals, oldest first.
type cacheRemovals struct {
	Tenant   ci.TenantID
	Removals []ci.CacheRemoval
}

var cacheRemovalTable = register(tableSpec[ci.TenantID, *cacheRemovals]{
	name: "cacheremoval", field: func(t *tables) **table[ci.TenantID, *cacheRemovals] { return &t.cacheRemovals },
	less: cmp.Less[ci.TenantID], key: func(r *cacheRemovals) ci.TenantID { return r.Tenant },
})

// RemoveCaches records a ci.CacheRemoval. It replaces an earlier removal of the same keys.
type RemoveCaches struct {
	Tenant ci.TenantID
	Key    string
	Prefix bool
	Trust  string
	// Repo names the repository of RepoIDs for the audit log.
	Repo    string `json:",omitempty"`
	RepoIDs string `json:",omitempty"`
}

// Name returns "cache.remove".
func (*RemoveCaches) Name() string { return "cache.remove" }

func (o *RemoveCaches) apply(x *tx) error {
	if x.view().Tenant(o.Tenant) == nil {
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", o.Tenant)
	}
	// The wall clock keeps generations growing after the state is restored from a backup.
	next := ci.CacheRemoval{Key: o.Key, Prefix: o.Prefix, Trust: o.Trust, RepoIDs: o.RepoIDs, Generation: max(x.stamp.Wall.UnixMilli(), 1)}
	var kept []ci.CacheRemoval
	for _, old := range CacheRemovalsOf(x.view(), o.Tenant) {
		next.Generation = max(next.Generation, old.Generation+1)
		if old.Key != o.Key || old.Prefix != o.Prefix || old.Trust != o.Trust || old.RepoIDs != o.RepoIDs {
			kept = append(kept, old)
		}
	}
	kept = append(kept, next)
	kept = kept[max(0, len(kept)-maxCacheRemovals):]
	x.t.cacheRemovals.put(o.Tenant, &cacheRemovals{Tenant: o.Tenant, Removals: slices.Clip(kept)})
	x.record(ci.AuditEntry{Tenant: o.Tenant, Before: o.describe()}, false)
	return nil
}

func (o *RemoveCaches) describe() string {
	text := "caches with the key "
	if o.Prefix {
		text = "caches with the prefix "
	}
	if o.Trust != "" {
		text = o.Trust + " " + text
	}
	text += strconv.Quote(o.Key)
	if o.Repo != "" {
		text += " of the repository " + o.Repo
	}
	return text
}

// CacheRemovalsOf returns a tenant's latest cache removals, oldest first. The caller must not change them.
func CacheRemovalsOf(v *View, tenant ci.TenantID) []ci.CacheRemoval {
	row, found := v.t.cacheRemovals.get(tenant)
	if !found {
		return nil
	}
	return row.Removals
}
