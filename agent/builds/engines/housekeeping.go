package engines

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/shared/base/dirsize"
	"github.com/slipway-ci/slipway/shared/ci"
)

// ErrInUse is returned for an engine that an attempt uses.
var ErrInUse = errors.New("a step uses the private engine")

// Usage is an engine's data on disk.
type Usage struct {
	ID    string // for Evict
	Name  string
	Bytes int64
	Used  time.Time // last
	InUse bool
}

// Usage measures all engines, running or not.
func (m *Manager) Usage() (all []Usage, err error) {
	for _, p := range m.all() {
		u := Usage{ID: filepath.Base(p.Dir), Name: filepath.Base(p.Dir), InUse: len(claims(p)) > 0 || m.isReserved(p)}
		if r, err := readRecord(p); err == nil {
			u.Name = r.Name
		}
		if info, err := os.Stat(p.record()); err == nil {
			u.Used = info.ModTime()
		}
		var failed error
		u.Bytes, failed = dirsize.Of(p.Dir)
		all, err = append(all, u), errors.Join(err, failed)
	}
	return all, err
}

// Evict stops an idle engine and deletes its images and build cache.
func (m *Manager) Evict(ctx context.Context, id string) error {
	return m.stop(ctx, m.paths(filepath.Base(id)), true)
}

// StopIdle stops the engines that no attempt uses. Their data stays.
func (m *Manager) StopIdle(ctx context.Context) error {
	var g errgroup.Group
	for _, p := range m.all() {
		g.Go(func() error { return unlessInUse(m.stop(ctx, p, false)) })
	}
	return g.Wait()
}

func unlessInUse(err error) error {
	if errors.Is(err, ErrInUse) {
		return nil
	}
	return err
}

func (m *Manager) stop(ctx context.Context, p paths, deleteData bool) error {
	release, err := m.take(ctx, p)
	if err != nil {
		return err
	}
	defer release()
	if len(claims(p)) > 0 {
		return ErrInUse
	}
	serves, err := awaitKeeper(ctx, p)
	if err != nil {
		return err
	}
	if serves && engineapi.HasStatus(call(ctx, p.control(), http.MethodPost, "/stop", nil, nil), http.StatusInternalServerError) {
		return ErrInUse
	}
	return m.afterStop(ctx, p, deleteData)
}

// afterStop waits for a stopping keeper, and removes what a killed one has left. The caller has
// the engine's turn.
func (m *Manager) afterStop(ctx context.Context, p paths, deleteData bool) error {
	defer m.reap()
	if serves, err := awaitKeeper(ctx, p); serves || err != nil || len(claims(p)) > 0 {
		return err
	}
	if _, err := os.Stat(p.Run); err == nil {
		nest, err := m.nest(ctx, p)
		if err == nil {
			err = errors.Join(m.cfg.Uplinks.RemoveUplink(ctx, uplinkName(p)), nest.Remove(ctx), os.RemoveAll(p.root()))
			err = errors.Join(err, m.cfg.Uplinks.RemoveUplink(ctx, anchorName(p)))
		}
		if err == nil {
			err = os.RemoveAll(p.Run)
		}
		if err != nil {
			return fmt.Errorf("cannot clean up after a private engine: %w", err)
		}
	}
	r, err := readRecord(p)
	if deleteData || err != nil || (r.Discard && !m.isNeeded(p)) {
		// The record goes first, so that the next sweep finishes an interrupted deletion.
		return errors.Join(os.RemoveAll(p.record()), os.RemoveAll(p.Dir))
	}
	return nil
}

// isNeeded reports whether an attempt is about to use an engine, or later steps need its images.
func (m *Manager) isNeeded(p paths) bool {
	return m.isReserved(p) || (m.cfg.Holds != nil && m.cfg.Holds(filepath.Base(p.Dir)))
}

// Sweep detaches the attempts that are not live, and cleans up after engines that have stopped or are obsolete.
func (m *Manager) Sweep(ctx context.Context, live func(ci.AttemptID) bool) (err error) {
	m.NoteHostStore(ctx)
	for _, p := range m.all() {
		s, stopped := statusOf(ctx, p)
		for _, id := range slices.Concat(s.Attempts, claims(p)) {
			if !live(id) {
				err = errors.Join(err, m.detach(ctx, p, id))
			}
		}
		if p.obsolete() || (m.hasOtherStore(p) && !m.isNeeded(p)) {
			err = errors.Join(err, unlessInUse(m.stop(ctx, p, true)))
			continue
		}
		if stopped == nil {
			continue
		}
		release, failed := m.take(ctx, p)
		if failed != nil {
			return failed
		}
		err = errors.Join(err, m.afterStop(ctx, p, false))
		release()
	}
	return errors.Join(err, m.sweepReservations(live))
}

// limitIdle asks the longest idle engines to stop, until at most MaxIdle remain.
func (m *Manager) limitIdle(ctx context.Context) {
	type idleEngine struct {
		paths
		since time.Time
	}
	var idle []idleEngine
	for _, p := range m.all() {
		if s, err := statusOf(ctx, p); err == nil && len(s.Attempts) == 0 && !s.Lent && !m.busy(p) {
			idle = append(idle, idleEngine{p, s.IdleSince})
		}
	}
	slices.SortFunc(idle, func(a, b idleEngine) int { return a.since.Compare(b.since) })
	for _, e := range idle[:max(len(idle)-m.cfg.MaxIdle, 0)] {
		_ = call(ctx, e.control(), http.MethodPost, "/stop", nil, nil) // it refuses if a step has arrived
	}
}

func (m *Manager) busy(p paths) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.turns[p.Dir] != nil
}
