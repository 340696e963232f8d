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

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/internal/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// sweepEvery is how often is looked for what nobody knows any more. What ends as
// it should takes everything along; this is for what did not.
const sweepEvery = time.Minute

// Sweep looks for what attempts have left that are not live, and removes it. Live
// may be asked at any time, but for one that is about to be made known.
type Sweep struct {
	Name string // for logs: "workspaces"
	Run  func(live func(ci.AttemptID) bool) error
}

// sweeps begins to sweep, now and every minute, each place beside the others: an
// engine that is away must not keep the disk from being swept.
func (s *Supervisor) sweeps() {
	every := func(name string, sweep func(ctx context.Context) error) {
		s.tasks.Go("sweep "+name, func(ctx context.Context) { s.sweepOn(ctx, name, sweep) })
	}
	for name, rt := range s.deps.Runtimes {
		every("what ran in "+name, func(ctx context.Context) error { return s.sweepRuntime(ctx, name, rt) })
	}
	every("directories of attempts", func(context.Context) error { return s.sweepFolders() })
	every("secrets of attempts", func(context.Context) error { return s.sweepSecrets() })
	for _, sweep := range s.deps.Sweeps {
		every(sweep.Name, func(context.Context) error { return sweep.Run(s.live) })
	}
}

// sweepOn sweeps one place until ctx ends; after a failure sooner, but less and
// less so, since some do not go away.
func (s *Supervisor) sweepOn(ctx context.Context, name string, sweep func(ctx context.Context) error) {
	said := ""
	delays := retry.Backoff{Initial: time.Second, Max: sweepEvery}
	for {
		err := sweep(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			said = ""
			delays.Reset()
			if !retry.Pause(ctx, sweepEvery) {
				return
			}
			continue
		case err.Error() != said:
			said = err.Error()
			s.deps.Log.Warn("cannot sweep "+name+"; retrying", "error", err)
		}
		if !retry.Pause(ctx, delays.Next()) {
			return
		}
	}
}

// live reports whether an attempt is known. It is from before anything is made
// for it until after everything is removed.
func (s *Supervisor) live(id ci.AttemptID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.workers[id] != nil
}

// sweepRuntime removes what a runtime has of attempts that nobody knows. They are
// asked for first: whoever is unknown after that was so all the time.
func (s *Supervisor) sweepRuntime(ctx context.Context, name string, rt runtime.Runtime) error {
	before := s.Attempts() // those that end just now take their things along
	found, err := rt.List(ctx)
	if err != nil {
		return err
	}
	for id, h := range found {
		if s.live(id) || slices.Contains(before, id) {
			continue
		}
		s.deps.Log.Warn("removing what an unknown attempt left", "attempt", id, "runtime", name)
		within, cancel := context.WithTimeout(ctx, removeWait) // one that cannot go does not keep the others
		err = errors.Join(err, rt.Remove(within, h))
		cancel()
	}
	if own, ok := rt.(runtime.Sweeper); ok {
		err = errors.Join(err, own.Sweep(ctx))
	}
	return err
}

// sweptPrefix begins the name of an attempt's folder on its way out.
const sweptPrefix = ".swept-"

// sweepFolders deletes the folders of attempts that nobody knows.
func (s *Supervisor) sweepFolders() error {
	dir := filepath.Join(s.deps.Dir, attemptsDir)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("cannot create the directory of attempts: %w", err)
	}
	there, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("cannot read the directory of attempts: %w", err)
	}
	var errs []error
	for _, d := range there {
		gone, err := s.outOfReach(dir, d.Name())
		if err == nil && gone != "" {
			err = s.deps.RemoveAll(gone)
		}
		errs = append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("cannot delete the directories of finished attempts: %w", err)
	}
	return nil
}

// outOfReach renames the folder of an attempt, unless the attempt is live: one
// that is assigned just now finds no folder, instead of one that is being deleted.
func (s *Supervisor) outOfReach(dir, name string) (string, error) {
	if strings.HasPrefix(name, sweptPrefix) {
		return filepath.Join(dir, name), nil // a sweep was cut short
	}
	s.folders.Lock()
	defer s.folders.Unlock()
	if s.live(ci.AttemptID(name)) {
		return "", nil
	}
	gone := filepath.Join(dir, sweptPrefix+name)
	err := os.Rename(filepath.Join(dir, name), gone)
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	return gone, err
}
