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

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/lifecycle"
)

const (
	tidyEach = time.Minute
	// tidying stands among the attempts that use a mirror, so that it is not evicted.
	tidying ci.AttemptID = "(tidying)"
)

// Run keeps the mirrors quick until ctx ends: each fetch adds a pack and a ref,
// and git looks through all of them for every object.
func (m *Manager) Run(ctx context.Context) error {
	return lifecycle.Every(ctx, tidyEach, func() {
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

// tidy joins the small packs of a mirror. No object goes, wanted or not, so that
// work trees may borrow them meanwhile, and steps may fetch.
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
	err = dropTorn(mirror)
	unlock()
	if errors.Is(err, fs.ErrNotExist) {
		return nil // evicted since
	}
	if err != nil {
		return err
	}
	// One thread: the others are the steps'.
	if err := m.git(ctx, mirror, "-c", "pack.threads=1", "repack", "--quiet", "--geometric=2", "-d"); err != nil {
		return err
	}
	return m.git(ctx, mirror, "pack-refs", "--all")
}

// dropTorn deletes what fetches that broke off have left; none is under way.
func dropTorn(mirror string) error {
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

// dropLocks deletes the locks of calls of git that were killed, as with the host: no call
// takes so long.
func (m *Manager) dropLocks(mirror string) {
	_ = filepath.WalkDir(mirror, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return nil //nolint:nilerr // it is gone, or the next call tells
		}
		if d.IsDir() && d.Name() == "objects" {
			return fs.SkipDir
		}
		if info, err := d.Info(); err == nil && strings.HasSuffix(path, ".lock") && time.Since(info.ModTime()) > m.patience {
			_ = os.Remove(path)
		}
		return nil
	})
}
