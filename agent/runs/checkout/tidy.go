package checkout

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	tidyInterval = time.Minute
	// tidying is a placeholder among the attempts that use a mirror, which prevents its eviction.
	tidying ci.AttemptID = "(tidying)"
)

// Run repacks the mirrors until ctx ends. Each fetch adds a pack and a ref, and git searches all packs for every
// object.
func (m *Manager) Run(ctx context.Context) error {
	return lifecycle.Every(ctx, tidyInterval, func() {
		m.mu.Lock()
		grown := m.grown
		m.grown = map[string]bool{}
		m.mu.Unlock()
		for mirror := range grown {
			if err := m.tidy(ctx, mirror); err != nil && ctx.Err() == nil {
				m.cfg.Log.Warn("cannot repack a git mirror; its fetches will get slower", "mirror", mirror, "error", err)
			}
		}
	})
}

// tidy merges a mirror's small packs. It deletes no object, not even an unreachable one, so workspaces can borrow
// objects and steps can fetch concurrently.
func (m *Manager) tidy(ctx context.Context, mirror string) error {
	unlock, err := m.lock(ctx, mirror, tidying)
	defer func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.uses[mirror], tidying)
	}()
	if err != nil {
		return err
	}
	err = dropPartialPacks(mirror)
	unlock()
	if errors.Is(err, fs.ErrNotExist) {
		return nil // evicted since
	}
	if err != nil {
		return err
	}
	// One thread leaves the other CPUs to the steps.
	if err := m.git(ctx, mirror, "-c", "pack.threads=1", "repack", "--quiet", "--geometric=2", "-d"); err != nil {
		return err
	}
	return m.git(ctx, mirror, "pack-refs", "--all")
}

// dropPartialPacks deletes the files of interrupted fetches. No fetch may be running.
func dropPartialPacks(mirror string) error {
	packs := filepath.Join(mirror, "objects", "pack")
	there, err := os.ReadDir(packs)
	if err != nil {
		return err
	}
	var errs []error
	for _, e := range there {
		if strings.HasPrefix(e.Name(), "tmp_") {
			errs = append(errs, os.Remove(filepath.Join(packs, e.Name())))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("cannot delete an incomplete pack file: %w", err)
	}
	return nil
}

// dropLocks deletes the locks of git commands that were killed, for example by a reboot. It recognizes them by their
// age, which exceeds any command's timeout.
func (m *Manager) dropLocks(mirror string) {
	_ = filepath.WalkDir(mirror, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return nil //nolint:nilerr // it is gone, or the next command reports the error
		}
		if d.IsDir() && d.Name() == "objects" {
			return fs.SkipDir
		}
		if info, err := d.Info(); err == nil && strings.HasSuffix(path, ".lock") && time.Since(info.ModTime()) > m.timeout {
			_ = os.Remove(path)
		}
		return nil
	})
}
