package engines

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// reservation is the path of a symbolic link to the name of the engine that an attempt has from a pool.
func (m *Manager) reservation(id ci.AttemptID) string {
	return filepath.Join(m.reservationDir(), string(id))
}

func (m *Manager) reservationDir() string { return m.cfg.Dir + "-reserved" }

func (m *Manager) reservations() map[ci.AttemptID]string {
	names := map[ci.AttemptID]string{}
	entries, _ := os.ReadDir(m.reservationDir()) // it does not exist before the first one
	for _, e := range entries {
		id := ci.AttemptID(e.Name())
		names[id], _ = os.Readlink(m.reservation(id)) // it may have been released since
	}
	return names
}

// reserve gives a job or a script the first free engine of its pool, which is the most likely
// to be running and to have its layers. It is idempotent.
func (m *Manager) reserve(key Key, id ci.AttemptID) error {
	pooled := key.Exclusive || key.ScriptOf != ""
	if !pooled || slices.Contains(claims(m.pathsOf(key, id)), id) {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	reserved := m.reservations()
	if reserved[id] != "" {
		return nil
	}
	if err := os.MkdirAll(m.reservationDir(), 0o700); err != nil {
		return err
	}
	taken := slices.Collect(maps.Values(reserved))
	if key.ScriptOf != "" {
		name, err := m.engineOfRun(key, taken)
		if err != nil {
			return err
		}
		return os.Symlink(name, m.reservation(id))
	}
	for i := 0; ; i++ {
		name := key.obsoleteName() + "-job" + strconv.Itoa(i) + formatSuffix
		if !slices.Contains(taken, name) && len(claims(m.paths(name))) == 0 {
			return os.Symlink(name, m.reservation(id))
		}
	}
}

// runLinkLife is how long a run keeps the engine of its first script.
const runLinkLife = 24 * time.Hour

func (m *Manager) runLinkDir() string { return m.cfg.Dir + "-runs" }

func (m *Manager) runLink(key Key) string {
	return filepath.Join(m.runLinkDir(), key.name()+"-"+string(key.ScriptOf))
}

// engineOfRun returns the engine that has the images of the run's earlier scripts, or else chooses one that
// no script uses. The first choice is the engine of build steps. It needs the lock.
func (m *Manager) engineOfRun(key Key, taken []string) (string, error) {
	link := m.runLink(key)
	name, err := os.Readlink(link)
	if err == nil {
		return name, nil
	}
	name = key.name()
	for i := 1; slices.Contains(taken, name); i++ {
		name = key.obsoleteName() + "-run" + strconv.Itoa(i) + formatSuffix
	}
	if err := os.MkdirAll(m.runLinkDir(), 0o700); err != nil {
		return "", err
	}
	return name, os.Symlink(name, link)
}

func (m *Manager) sharesReservation(id ci.AttemptID) bool {
	reserved := m.reservations()
	for other, name := range reserved {
		if other != id && name == reserved[id] {
			return true
		}
	}
	return false
}

func (m *Manager) sweepRunLinks() (err error) {
	links, _ := os.ReadDir(m.runLinkDir()) // it does not exist before the first one
	for _, link := range links {
		info, statErr := link.Info()
		if statErr == nil && time.Since(info.ModTime()) > runLinkLife {
			err = errors.Join(err, os.RemoveAll(filepath.Join(m.runLinkDir(), link.Name())))
		}
	}
	return err
}

func (m *Manager) sweepReservations(live func(ci.AttemptID) bool) (err error) {
	for id := range m.reservations() {
		if !live(id) {
			err = errors.Join(err, os.RemoveAll(m.reservation(id)))
		}
	}
	return err
}
