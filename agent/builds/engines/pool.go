package engines

import (
	"cmp"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// reservation is the path of a symbolic link to the name of an attempt's engine.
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

// member returns the name of an engine in the key's pool.
func (k Key) member(i int) string {
	if k.Pool == Scripts && i == 0 {
		return k.name()
	}
	return k.poolPrefix() + strconv.Itoa(i) + formatSuffix
}

func (k Key) poolPrefix() string { return k.obsoleteName() + "-" + cmp.Or(string(k.Pool), "run") }

// candidate is a free engine.
type candidate struct {
	name    string
	images  int       // of those that the attempt inherits
	ranWork time.Time // when it last served the same step, if ever
	runs    bool
	used    time.Time
}

// warmth orders engines by the work that they save.
func warmth(a, b candidate) int {
	rank := func(runs bool) int {
		if runs {
			return 1
		}
		return 0
	}
	return cmp.Or(cmp.Compare(a.images, b.images), a.ranWork.Compare(b.ranWork), cmp.Compare(rank(a.runs), rank(b.runs)), a.used.Compare(b.used))
}

func modTime(path string) time.Time {
	info, err := os.Stat(path)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// Reserve gives an attempt the warmest free engine of its pool, and returns its name. A pool grows only if none is free.
// images counts the attempt's inherited images by engine. A repeated call returns the same engine.
func (m *Manager) Reserve(key Key, id ci.AttemptID, images map[string]int) (string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	reserved := m.reservations()
	current := m.pathsOf(key, id)
	if reserved[id] != "" || slices.Contains(claims(current), id) {
		return filepath.Base(current.Dir), nil
	}
	taken := slices.Collect(maps.Values(reserved))
	isFree := func(name string) bool {
		p := m.paths(name)
		return !slices.Contains(taken, name) && len(claims(p)) == 0 && !m.hasOtherStore(p)
	}
	var free []candidate
	for _, p := range m.all() {
		name := filepath.Base(p.Dir)
		inPool := name == key.member(0) || strings.HasPrefix(name, key.poolPrefix())
		if inPool && !p.obsolete() && isFree(name) {
			free = append(free, candidate{name, images[name], modTime(p.work(key.Work)), !modTime(p.control()).IsZero(), modTime(p.record())})
		}
	}
	for i := 0; len(free) == 0; i++ {
		if isFree(key.member(i)) {
			free = append(free, candidate{name: key.member(i)})
		}
	}
	err := os.MkdirAll(m.reservationDir(), 0o700)
	if err != nil {
		return "", err
	}
	name := slices.MaxFunc(free, warmth).name
	return name, os.Symlink(name, m.reservation(id))
}

// noteWork records that an engine has the layers of a step. A failure only costs a later attempt its warm engine.
func noteWork(p paths, work string) {
	_ = os.MkdirAll(filepath.Dir(p.work(work)), 0o700)
	_ = os.WriteFile(p.work(work), nil, 0o600)
}

func (m *Manager) isReserved(p paths) bool {
	return slices.Contains(slices.Collect(maps.Values(m.reservations())), filepath.Base(p.Dir))
}

func (m *Manager) sweepReservations(live func(ci.AttemptID) bool) error {
	err := os.RemoveAll(m.cfg.Dir + "-runs") // agents before 0.7.0 kept each run's engine there
	for id := range m.reservations() {
		if !live(id) {
			err = errors.Join(err, os.RemoveAll(m.reservation(id)))
		}
	}
	return err
}
