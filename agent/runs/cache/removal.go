package cache

import (
	"errors"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// generationOf returns the generation in which an attempt uses a key. It depends only on the request,
// so it is the same when the attempt is adopted.
func generationOf(req Request, scope, key string) int64 {
	return caches.Generation(reaching(req.Removals, scope), key, req.Trust.String())
}

// reaching leaves out the removals that are limited to another repository than that of a scope.
func reaching(removals []ci.CacheRemoval, scope string) []ci.CacheRemoval {
	return caches.Reaching(removals, caches.RepoInScope(scope))
}

// splitScope reverses scopeOf. It returns the name of the trust level, and the scope within that level.
func splitScope(scope string) (trust, rest string) {
	quoted, err := strconv.QuotedPrefix(scope)
	if err != nil {
		return ci.TrustMember.String(), scope
	}
	trust, _, _ = strings.Cut(strings.Trim(quoted, `"`), " ")
	return trust, strings.TrimPrefix(scope, quoted+"/")
}

// outdatedBy reports whether the volume was created before one of its tenant's removals that covers it.
func (r record) outdatedBy(removals []ci.CacheRemoval) bool {
	trust, _ := splitScope(r.Scope)
	return r.Generation < caches.Generation(reaching(removals, r.Scope), r.Key, trust)
}

// removalsOf returns the latest removals of a tenant that this process has received.
func (m *Manager) removalsOf(tenant ci.TenantID) []ci.CacheRemoval {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.removals[tenant]
}

// learn stores a tenant's removals, and reports whether they are newer than the known ones.
func (m *Manager) learn(tenant ci.TenantID, removals []ci.CacheRemoval) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if lastGeneration(removals) <= lastGeneration(m.removals[tenant]) {
		return false
	}
	m.removals[tenant] = removals
	return true
}

func lastGeneration(removals []ci.CacheRemoval) int64 {
	if len(removals) == 0 {
		return 0
	}
	return removals[len(removals)-1].Generation
}

// Remove deletes the volumes that a tenant's removals have outdated. One that is in use is not
// uploaded or copied any more, and is deleted when its last attempt releases it.
func (m *Manager) Remove(tenant ci.TenantID, removals []ci.CacheRemoval) error {
	m.learn(tenant, removals)
	removals = m.removalsOf(tenant)
	var errs []error
	for _, v := range m.volumes() {
		if v.Tenant != tenant || !v.outdatedBy(removals) {
			continue
		}
		err := m.Evict(filepath.Base(v.dir))
		if !errors.Is(err, ErrInUse) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// catchUp applies the removals that this host has missed. A failure only wastes disk space, because the
// attempt does not use outdated volumes.
func (m *Manager) catchUp(req Request) {
	if !m.learn(req.Tenant, req.Removals) {
		return
	}
	err := m.Remove(req.Tenant, req.Removals)
	if err != nil {
		m.cfg.Log.Warn("cannot delete a removed cache", "tenant", req.Tenant, "error", err)
	}
}
