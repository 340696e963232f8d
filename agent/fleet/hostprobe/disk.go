package hostprobe

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

const (
	// diskInterval is the pause between two probes of the disk.
	diskInterval = 2 * time.Second
	// diskHungSeconds is how long a probe may take. It does not sync, so a busy disk needs far less.
	diskHungSeconds = 30
)

// DiskWatch notices that the agent's disk hangs or refuses writes. A full disk is no fault here:
// package disk handles it. Only Run and Probe access the disk.
type DiskWatch struct {
	dir     string
	test    func() error
	measure func() float64
	changed func()
	log     *slog.Logger

	mu    sync.Mutex
	fault error
	free  float64
}

// NewDiskWatch returns a watch of the data directory dir. measure returns its free fraction, and
// changed is called when a fault begins or ends.
func NewDiskWatch(dir string, measure func() float64, changed func(), log *slog.Logger) *DiskWatch {
	return &DiskWatch{
		dir: dir, test: func() error { return Directory(dir) }, measure: measure, changed: changed, log: log, free: measure(),
	}
}

// Fault returns the latest probe's failure, or nil.
func (w *DiskWatch) Fault() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.fault
}

// Free returns the disk's free fraction at the latest probe.
func (w *DiskWatch) Free() float64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.free
}

// Probe tests the disk now. It blocks while the disk hangs.
func (w *DiskWatch) Probe() error {
	err := w.access()
	w.set(err)
	return err
}

func (w *DiskWatch) access() error {
	err := w.test()
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		err = nil
	}
	free := w.measure()
	w.mu.Lock()
	w.free = free
	w.mu.Unlock()
	return err
}

// Run probes the disk until ctx ends.
func (w *DiskWatch) Run(ctx context.Context) error {
	for retry.Pause(ctx, diskInterval) {
		done := make(chan error, 1)
		lifecycle.Detach(func() { done <- w.access() })
		w.await(ctx, done)
	}
	return nil
}

// await counts ticks and not elapsed time, so that a suspended host is not taken for a hung disk.
func (w *DiskWatch) await(ctx context.Context, done <-chan error) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for waited := 1; ; waited++ {
		select {
		case <-ctx.Done():
			return
		case err := <-done:
			w.set(err)
			return
		case <-tick.C:
		}
		if waited == diskHungSeconds {
			w.set(fmt.Errorf("the disk of %s has not responded for %ds", w.dir, diskHungSeconds))
		}
	}
}

func (w *DiskWatch) set(fault error) {
	w.mu.Lock()
	changed := (fault == nil) != (w.fault == nil)
	w.fault = fault
	w.mu.Unlock()
	if !changed {
		return
	}
	w.changed()
	if fault != nil {
		w.log.Error("the agent's disk is faulty: this agent takes no steps until it works again", "error", fault)
		return
	}
	w.log.Info("the agent's disk works again")
}
