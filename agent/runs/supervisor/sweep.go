package supervisor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// sweepInterval is the time between sweeps. An attempt normally removes its own resources; sweeps remove
// those left by a crash or a failed cleanup.
const sweepInterval = time.Minute

// Sweep removes one kind of resource of attempts that are no longer live. Run may call live at any time, but
// an attempt that is being assigned can become live right after live returned false.
type Sweep struct {
	Name string // for logs: "workspaces"
	Run  func(live func(ci.AttemptID) bool) error
}

// startSweeps runs each sweep now and then every sweepInterval. Each has its own goroutine, so that an
// unavailable engine does not block the cleanup of the disk.
func (s *Supervisor) startSweeps() {
	start := func(name string, sweep func(ctx context.Context) error) {
		s.tasks.Go("sweep "+name, func(ctx context.Context) { s.sweepLoop(ctx, name, sweep) })
	}
	for name, rt := range s.deps.Runtimes {
		start("what ran in "+name, func(ctx context.Context) error { return s.sweepRuntime(ctx, name, rt) })
	}
	start("directories of attempts", func(context.Context) error { return s.sweepDirs() })
	start("secrets of attempts", func(context.Context) error { return s.sweepSecrets() })
	for _, sweep := range s.deps.Sweeps {
		start(sweep.Name, func(context.Context) error { return sweep.Run(s.live) })
	}
}

// sweepLoop repeats one sweep until ctx ends. It retries a failure early, with a growing delay because some
// failures are permanent.
func (s *Supervisor) sweepLoop(ctx context.Context, name string, sweep func(ctx context.Context) error) {
	lastLogged := ""
	delays := retry.Backoff{Initial: time.Second, Max: sweepInterval}
	for {
		err := sweep(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			lastLogged = ""
			delays.Reset()
			if !retry.Pause(ctx, sweepInterval) {
				return
			}
			continue
		case err.Error() != lastLogged:
			lastLogged = err.Error()
			s.deps.Log.Warn("cannot clean up "+name+"; retrying", "error", err)
		}
		if !retry.Pause(ctx, delays.Next()) {
			return
		}
	}
}

// live reports whether the attempt has a worker. A worker exists from before the attempt's first resource is
// created until its cleanup ends.
func (s *Supervisor) live(id ci.AttemptID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.workers[id] != nil
}

// sweepRuntime removes a runtime's resources of attempts that have no worker. It needs no lock because it
// lists first and checks afterwards: a worker exists before any of its resources do.
func (s *Supervisor) sweepRuntime(ctx context.Context, name string, rt runtime.Runtime) error {
	before := s.Attempts() // attempts that finish during List clean up after themselves
	found, err := rt.List(ctx)
	if err != nil {
		return err
	}
	for id, h := range found {
		if s.live(id) || slices.Contains(before, id) {
			continue
		}
		s.deps.Log.Warn("removing the resources of an unknown attempt", "attempt", id, "runtime", name)
		removeCtx, cancel := context.WithTimeout(ctx, removeWait) // one hung removal must not block the others
		err = errors.Join(err, rt.Remove(removeCtx, h))
		cancel()
	}
	return errors.Join(err, rt.Sweep(ctx))
}

// sweptPrefix marks an attempt directory that is being deleted.
const sweptPrefix = ".swept-"

// sweepDirs deletes the directories of attempts that have no worker.
func (s *Supervisor) sweepDirs() error {
	dir := filepath.Join(s.deps.Dir, attemptsDir)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("cannot create the directory of attempts: %w", err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("cannot read the directory of attempts: %w", err)
	}
	var errs []error
	for _, d := range entries {
		renamed, err := s.renameForDeletion(dir, d.Name())
		if err == nil && renamed != "" {
			err = s.deps.RemoveAll(renamed)
		}
		errs = append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("cannot delete the directories of finished attempts: %w", err)
	}
	return nil
}

// renameForDeletion renames an attempt's directory and returns the new path, or "" if the attempt is live or
// the directory is gone. An attempt that is assigned concurrently thus never uses a partly deleted directory.
func (s *Supervisor) renameForDeletion(dir, name string) (string, error) {
	if strings.HasPrefix(name, sweptPrefix) {
		return filepath.Join(dir, name), nil // left by an interrupted sweep
	}
	s.dirsMu.Lock()
	defer s.dirsMu.Unlock()
	if s.live(ci.AttemptID(name)) {
		return "", nil
	}
	renamed := filepath.Join(dir, sweptPrefix+name)
	err := os.Rename(filepath.Join(dir, name), renamed)
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	return renamed, err
}
