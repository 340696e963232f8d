package instance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// leftoverLife is how long a leftover is kept, like a volume that a restore has replaced.
const leftoverLife = 7 * 24 * time.Hour

// leftover is the anonymous volume of a removed container, whose file did not call that VOLUME temporary.
// 0.8.0 accepted such deployments. The field names are a stored format.
type leftover struct {
	Key     service.Key
	Tenant  ci.TenantID
	Process string `json:",omitempty"`
	Path    string
	Volume  string // its name in Docker
	Until   time.Time
	// Into is the ID of the service's volume that receives the data. Copied is set once it has all of it.
	Into   string `json:",omitempty"`
	Copied bool   `json:",omitempty"`
}

// leftovers stores those of the host, newest first.
type leftovers struct {
	path string

	mu  sync.Mutex
	all []leftover
}

// edit changes the list and stores it.
func (s *leftovers) edit(change func([]leftover) []leftover) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = change(slices.Clone(s.all))
	return atomicfile.WriteJSON(s.path, s.all, 0o600)
}

func (s *leftovers) put(l leftover) error {
	return s.edit(func(all []leftover) []leftover { return slices.Insert(without(all, l.Volume), 0, l) })
}

func without(all []leftover, volume string) []leftover {
	return slices.DeleteFunc(all, func(l leftover) bool { return l.Volume == volume })
}

func (s *leftovers) matching(match func(leftover) bool) []leftover {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.all), func(l leftover) bool { return !match(l) })
}

// missedBy returns the leftovers of an instance's predecessors that no volume has received, unless its file calls them temporary.
func (s *leftovers) missedBy(a *service.Assignment) []leftover {
	return s.matching(func(l leftover) bool {
		own := l.Key == a.Key && l.Tenant == a.Tenant && l.Process == a.Process
		return own && !l.Copied && len(service.Uncovered([]string{l.Path}, a.Config.Temporary)) > 0
	})
}

// warnings says where the data is that an instance lacks.
func (s *leftovers) warnings(a *service.Assignment) (all []string) {
	for _, l := range s.missedBy(a) {
		all = append(all, fmt.Sprintf("what an earlier instance wrote to VOLUME %s is in the Docker volume %s of its host until %s",
			l.Path, l.Volume, l.Until.UTC().Format(time.DateOnly)))
	}
	return all
}

// keepLeftovers records the anonymous volumes of a stopped container, and reports whether they must outlive it.
func (w *worker) keepLeftovers(c containerState) bool {
	a := w.snapshot().Assignment
	disposable := a.Task || a.Key.Sandbox != "" || a.Config.Runs != "" || c.started.IsZero()
	unrescued := slices.DeleteFunc(c.undeclared(&a.Config), c.isStranded)
	if disposable || len(unrescued) == 0 {
		return false
	}
	// The engine keeps all of them or none.
	for _, dir := range slices.DeleteFunc(slices.Sorted(maps.Keys(c.anonymous)), c.isStranded) {
		l := leftover{Key: a.Key, Tenant: a.Tenant, Process: a.Process, Path: dir, Volume: c.anonymous[dir], Until: time.Now().Add(leftoverLife)}
		w.log.Warn("keeping the data of a VOLUME that was on no volume of the service", "path", dir, "volume", l.Volume, "until", l.Until)
		if err := w.m.leftovers.put(l); err != nil {
			w.log.Warn("that Docker volume may never be deleted", "error", err)
		}
	}
	return true
}

// adoptLeftovers fills each empty volume of an instance with what its predecessor wrote at the same path.
func (w *worker) adoptLeftovers(ctx context.Context, a *service.Assignment, imageID string) error {
	e := w.m.engine
	for _, l := range w.m.leftovers.missedBy(a) {
		i := slices.IndexFunc(a.Volumes, func(v service.VolumeMount) bool { return v.Path == l.Path })
		if i < 0 {
			continue
		}
		volumes := []string{volumeName(a.Volumes[i].ID), l.Volume}
		err := e.withHelper(ctx, imageID, volumes, func(from *helper) error {
			return e.withHelper(ctx, imageID, volumes, func(to *helper) error { return w.copyLeftover(ctx, from, to, l, a.Volumes[i].ID) })
		})
		if err != nil {
			return fmt.Errorf("cannot copy the data in %s from the Docker volume %s to volume %s: %w", l.Path, l.Volume, a.Volumes[i].Name, err)
		}
	}
	return nil
}

func (w *worker) copyLeftover(ctx context.Context, from, to *helper, l leftover, volumeID string) error {
	target := helperPath(volumeName(volumeID))
	_, empty, err := to.peek(ctx, target)
	interrupted := l.Into == volumeID
	if err != nil || (!empty && !interrupted) {
		return err
	}
	l.Into = volumeID
	if err := w.m.leftovers.put(l); err != nil {
		return err
	}
	if err := to.copyInto(ctx, target, from, helperPath(l.Volume), false); err != nil {
		return err
	}
	l.Copied = true
	return w.m.leftovers.put(l)
}

// expireLeftovers deletes the leftovers whose time has passed.
func (m *Manager) expireLeftovers(ctx context.Context) (problems error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for _, l := range m.leftovers.matching(func(l leftover) bool { return time.Now().After(l.Until) }) {
		err := m.engine.api.VolumeRemove(ctx, l.Volume, false)
		if err == nil || errdefs.IsNotFound(err) {
			err = m.leftovers.edit(func(all []leftover) []leftover { return without(all, l.Volume) })
		}
		problems = errors.Join(problems, err)
	}
	return problems
}
