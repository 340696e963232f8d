package cache

import (
	"path/filepath"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Reclaim gives back the volumes of attempts that are not live any more, as when
// they have failed, and tells how many attempts that were. It also deletes what an eviction
// that was cut short has left.
func (m *Manager) Reclaim(live func(ci.AttemptID) bool) int {
	m.mu.Lock()
	holders := make([]ci.AttemptID, 0, len(m.held))
	for id := range m.held {
		holders = append(holders, id)
	}
	m.mu.Unlock()
	n := 0
	for _, id := range holders {
		if !live(id) {
			m.Release(id, false)
			n++
		}
	}
	left, _ := filepath.Glob(filepath.Join(m.cfg.Dir, "*"+evicted)) // the pattern is a good one
	for _, dir := range left {
		if err := m.cfg.RemoveAll(dir); err != nil {
			m.cfg.Log.Debug("cannot finish deleting a cache; will retry", "folder", dir, "error", err)
		}
	}
	return n
}
