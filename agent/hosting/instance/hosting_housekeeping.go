package instance

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// exitGrace caps each instance's grace period under Config.RemoveOnExit.
	exitGrace = 5 * time.Second
	// exitTimeout bounds the whole removal.
	exitTimeout = 30 * time.Second
	// orphanGrace is the grace period of a container whose configuration is unknown.
	orphanGrace = 30 * time.Second
)

// inventory reads the engine's objects. A container without a record gets a worker
// that only observes it, until the coordinators assign or dismiss it.
func (m *Manager) inventory(ctx context.Context) error {
	known := m.all() // before the list: a worker that retires meanwhile leaves no orphan
	found, err := m.engine.list(ctx)
	if err != nil {
		return err
	}
	m.mu.Lock()
	for _, c := range found {
		id := c.assignment.ID
		if m.workers[id] == nil && !slices.ContainsFunc(known, func(w *worker) bool { return w.id == id }) {
			m.cfg.Log.Warn("found an instance without a record", "instance", id, "service", c.assignment.Key)
			a := c.assignment
			a.Want, a.Config.Stop = service.WantKeep, service.Stop{Drain: orphanGrace, Grace: orphanGrace}
			m.workers[id] = newWorker(m, record{Assignment: a, Created: true, Started: c.started, Status: service.Status{State: service.StateStarting}}, false)
			m.start(m.workers[id])
			signal(m.changed)
		}
		if w := m.workers[id]; w != nil && !w.started {
			w.ip = c.ip
		}
	}
	first := m.tasks == nil
	m.mu.Unlock()
	for _, c := range found {
		if first && c.paused { // the previous agent process was killed during a backup
			m.engine.unpause(ctx, c.assignment.ID)
		}
	}
	if err := m.engine.sweepHelpers(ctx); err != nil {
		m.cfg.Log.Warn("cannot remove leftover helper containers", "error", err)
	}
	return errors.Join(m.networks.refresh(ctx), m.volumes.refresh(ctx))
}

// housekeep deletes the volumes that it is told to, unused networks and expired logs.
func (m *Manager) housekeep(ctx context.Context) error {
	var problem lastError
	var expired time.Time
	for resynced := time.Now(); ; {
		var err error
		if time.Since(resynced) >= resyncInterval {
			resynced = time.Now()
			if resynced.Sub(expired) >= logExpiryInterval {
				expired = resynced
				m.store.logs().expire(expired, hostLogBytes)
			}
			if m.router.wanted() {
				err = m.inventory(ctx)
			}
			err = errors.Join(err, m.expireLeftovers(ctx))
			m.measureRetired(ctx)
		}
		err = errors.Join(err, m.volumes.marks.save(), m.volumes.delete(ctx, m.doomedVolumes()), m.networks.prune(ctx, m.uses))
		problem.log(ctx, m.cfg.Log, "hosting clean-up failed; retrying", err)
		signal(m.router.dirty)
		signal(m.changed)
		wait := resyncInterval
		if err != nil {
			wait = retryInterval
		}
		select {
		case <-ctx.Done():
			return nil
		case <-m.tidy:
		case <-time.After(wait):
		}
	}
}

// doomedVolumes returns the volumes to delete. One that a transfer may still create or fill waits for its end.
func (m *Manager) doomedVolumes() (ids []string) {
	m.mu.Lock()
	if m.desired != nil {
		ids = slices.Clone(m.desired.DeleteVolumes)
	}
	m.mu.Unlock()
	for _, v := range m.volumes.list() {
		if strings.HasPrefix(v.ID, scratchPrefix) {
			ids = append(ids, v.ID)
		}
	}
	return slices.DeleteFunc(ids, func(id string) bool {
		return m.transfers.any(func(t *transfer) bool {
			named := func(v service.VolumeMount) bool { return v.ID == id }
			moves := t.job.Kind == service.TransferMove && slices.ContainsFunc(t.job.Assignment.Volumes, named)
			return moves || named(t.job.Volume)
		})
	})
}

// uses reports whether the host has an instance of a service.
func (m *Manager) uses(key service.Key) bool {
	return slices.ContainsFunc(m.all(), func(w *worker) bool { return w.key == key })
}

// removeAll implements Config.RemoveOnExit. The workers have stopped.
func (m *Manager) removeAll(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, exitTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, w := range m.all() {
		wg.Go(func() {
			a := w.snapshot().Assignment
			if err := w.remove(ctx, min(a.Config.Stop.Grace, exitGrace)); err != nil {
				w.log.Warn("cannot remove the instance's container", "error", err)
			} else if !a.Task && running(w.snapshot().Status.State) {
				w.setState(service.StateRestarting, "the agent was stopped")
			}
		})
	}
	wg.Wait()
	if err := errors.Join(m.networks.prune(ctx, func(service.Key) bool { return false }), m.volumes.unregister(ctx), m.egress.sync(ctx, false)); err != nil {
		m.cfg.Log.Warn("cannot remove the networks and volumes of services", "error", err)
	}
}
