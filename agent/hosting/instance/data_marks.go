package instance

import (
	"maps"
	"sync"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/service"
)

// marks stores the newest service.VolumeMark of each volume. The file is a stored format.
type marks struct {
	path string

	mu      sync.Mutex
	byID    map[string]service.VolumeMark
	unsaved bool
}

// merge ignores older marks, which come from a restored snapshot. It reports whether anything must be saved.
func (m *marks) merge(received map[string]service.VolumeMark) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, mark := range received {
		if mark.Generation > m.byID[id].Generation {
			m.byID[id] = mark
			m.unsaved = true
		}
	}
	return m.unsaved
}

func (m *marks) get(id string) service.VolumeMark {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.byID[id]
}

func (m *marks) forget(id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, ok := m.byID[id]; ok {
		delete(m.byID, id)
		m.unsaved = true
	}
}

// save has one caller, and does not block the other methods.
func (m *marks) save() error {
	m.mu.Lock()
	unsaved := m.unsaved
	saved := maps.Clone(m.byID)
	m.mu.Unlock()
	if !unsaved {
		return nil
	}
	err := atomicfile.WriteJSON(m.path, saved, 0o600)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unsaved = err != nil || !maps.Equal(saved, m.byID)
	return err
}
