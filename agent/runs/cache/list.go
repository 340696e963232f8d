package cache

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/slipway-ci/slipway/shared/base/dirsize"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// measureWait is how long a listing waits for sizes. Measuring continues afterwards, for the next listing.
const measureWait = time.Second

// sizes remembers the size of each volume until its next use, because measuring reads every directory.
type sizes struct {
	measuring singleflight.Group // by tenant

	mu    sync.Mutex
	known map[string]measured // by directory
}

type measured struct {
	used  time.Time // of the record at the time
	bytes int64
}

// of returns the size of a volume's largest version. For a volume without one, it returns nil until the working
// copy has been measured.
func (s *sizes) of(v found) *int64 {
	var largest int64
	for _, stored := range v.Versions {
		largest = max(largest, stored.Bytes)
	}
	if len(v.Versions) > 0 {
		return &largest
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	size, ok := s.known[v.dir]
	if !ok || !size.used.Equal(v.Used) {
		return nil
	}
	return &size.bytes
}

func (s *sizes) measure(volumes []found) {
	for _, v := range volumes {
		if s.of(v) != nil {
			continue
		}
		bytes, err := dirsize.Of(filepath.Join(v.dir, firstCopy))
		if err != nil {
			continue // the size stays unknown
		}
		s.mu.Lock()
		s.known[v.dir] = measured{used: v.Used, bytes: bytes}
		s.mu.Unlock()
	}
}

// keep forgets the sizes of all other volumes.
func (s *sizes) keep(volumes []found) {
	exists := map[string]bool{}
	for _, v := range volumes {
		exists[v.dir] = true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.known, func(dir string, _ measured) bool { return !exists[dir] })
}

// List returns the tenant's volumes that the query matches, except those that have been removed.
func (m *Manager) List(ctx context.Context, q orders.CacheQuery) orders.CacheListing {
	all := m.volumes()
	m.sizes.keep(all)
	var matches []found
	for _, v := range slices.Backward(all) {
		trust, _ := splitScope(v.Scope)
		if v.Tenant == q.Tenant && caches.Covers(q.Match, v.Key, trust) && !v.outdatedBy(q.Removals) {
			matches = append(matches, v)
		}
	}
	listing := orders.CacheListing{More: len(matches) > orders.MaxListedCaches}
	matches = matches[:min(len(matches), orders.MaxListedCaches)]
	done := m.sizes.measuring.DoChan(string(q.Tenant), func() (any, error) {
		m.sizes.measure(matches)
		return true, nil
	})
	select {
	case <-done:
	case <-ctx.Done():
	case <-time.After(measureWait):
	}
	for _, v := range matches {
		trust, scope := splitScope(v.Scope)
		listing.Copies = append(listing.Copies, orders.CacheCopy{
			ID: filepath.Base(v.dir), Key: v.Key, Trust: trust, Scope: scope, Bytes: m.sizes.of(v), Used: v.Used, InUse: m.inUse(v.dir),
		})
	}
	return listing
}
