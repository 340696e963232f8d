package git

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/check"
)

const (
	scratchPrefix = "scratch-"
	cacheSuffix   = ".git"
	// cacheLifetime is how long an unused cache stays.
	cacheLifetime = 30 * 24 * time.Hour
)

// cacheLocks has a semaphore for each cache directory. It belongs to the package
// because several clients can have the same configuration.
var cacheLocks sync.Map

// withCommit makes sure that the repository's cache has the commit, and returns
// the cache's directory.
func (c *client) withCommit(ctx context.Context, repo, commit string) (string, error) {
	if c.only != "" {
		return string(c.only), check.Commits(commit)
	}
	a, err := c.address(repo)
	if err = errors.Join(err, check.Commits(commit)); err != nil {
		return "", err
	}
	dir := c.cacheDir(a, repo, commit)
	has := func() bool {
		kind, err := c.local(ctx, dir, "cat-file", "-t", commit)
		return err == nil && string(kind) != "blob\n" && string(kind) != "tree\n"
	}
	if now := time.Now(); os.Chtimes(dir, now, now) == nil && has() {
		return dir, nil
	}
	unlock, err := lockCache(ctx, dir)
	if err != nil {
		return "", err
	}
	defer unlock()
	if has() {
		return dir, nil
	}
	if err := c.fetch(ctx, a, repo, dir, commit); err != nil {
		return "", err
	}
	if !has() {
		return "", fmt.Errorf("commit %s: %w", commit, forge.ErrNotFound)
	}
	return dir, nil
}

// cacheDir returns the cache of a repository with objects like commit. The credentials are part of
// the name, so that a client without them cannot read what another client has fetched.
func (c *client) cacheDir(a address, repo, commit string) string {
	key := sha256.Sum256(fmt.Appendf(nil, "%q %d %#v", repo, len(commit), c.credentials(a)))
	return filepath.Join(c.cfg.CacheDir, fmt.Sprintf("%x%s", key[:16], cacheSuffix))
}

func lockCache(ctx context.Context, dir string) (unlock func(), _ error) {
	lock, _ := cacheLocks.LoadOrStore(dir, make(chan struct{}, 1))
	select {
	case lock.(chan struct{}) <- struct{}{}:
		return func() { <-lock.(chan struct{}) }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", forge.ErrUnavailable, ctx.Err())
	}
}

// sha1Length is the length of a SHA-1 object name.
const sha1Length = 40

// initCache creates or repairs a cache for objects with names like commit. The caller holds its lock.
func (c *client) initCache(ctx context.Context, dir, commit string) error {
	if err := errors.Join(os.MkdirAll(dir, 0o700), removeStaleLocks(dir)); err != nil {
		return fmt.Errorf("%w: %w", forge.ErrUnavailable, err)
	}
	initialize := []string{"init", "--quiet", "--bare", "--template="}
	switch len(commit) {
	case 2 * sha256.Size:
		initialize = append(initialize, "--object-format=sha256")
	case sha1Length: // not the default of git 3
		initialize = append(initialize, "--object-format=sha1")
	}
	_, err := c.local(ctx, dir, initialize...)
	return err
}

func (c *client) fetchInto(ctx context.Context, a address, dir string, args ...string) error {
	// A pack appears atomically, so a cached commit always has its files. The
	// garbage collection must finish while the lock is held.
	_, err := c.remote(ctx, a, dir, append([]string{
		"-c", "fetch.unpackLimit=1", "-c", "gc.autoDetach=false", "-c", "maintenance.autoDetach=false",
		"fetch", "--quiet", "--no-tags", "--no-recurse-submodules",
	}, args...)...)
	return err
}

// fetch gets one commit without its history. The caller holds the cache's lock.
func (c *client) fetch(ctx context.Context, a address, repo, dir, commit string, options ...string) error {
	if err := c.initCache(ctx, dir, commit); err != nil {
		return err
	}
	fetch := func(args ...string) error { return c.fetchInto(ctx, a, dir, slices.Concat(options, args)...) }
	// The 16 refs tell the server which objects are here, and let older commits expire.
	err := fetch("--depth=1", "--", repo, "+"+commit+":refs/recent/"+commit[:1])
	if err != nil && (strings.Contains(err.Error(), "unadvertised object") || strings.Contains(err.Error(), "does not support shallow")) {
		// An old or dumb server sends only what its refs lead to.
		return fetch("--prune", "--", repo, "+refs/heads/*:refs/heads/*", "+refs/tags/*:refs/tags/*")
	}
	return err
}

// removeStaleLocks removes the lock files of a git process that was killed.
func removeStaleLocks(dir string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err == nil && strings.HasSuffix(path, ".lock") {
			return os.Remove(path)
		}
		return err
	})
}

// sweep removes caches that are no longer in use, and the key files that a killed
// coordinator left behind. A failure only costs disk space.
func sweep(cacheDir string) {
	// A caller may create a client for each poll, so a file records the last sweep.
	marker := filepath.Join(cacheDir, "swept")
	if info, err := os.Stat(marker); err == nil && time.Since(info.ModTime()) < commandTimeout {
		return
	}
	_ = os.WriteFile(marker, nil, 0o600)
	entries, _ := os.ReadDir(cacheDir)
	for _, entry := range entries {
		info, err := entry.Info()
		if err != nil {
			continue
		}
		age := time.Since(info.ModTime())
		if strings.HasPrefix(entry.Name(), scratchPrefix) && age > commandTimeout || strings.HasSuffix(entry.Name(), cacheSuffix) && age > cacheLifetime {
			_ = os.RemoveAll(filepath.Join(cacheDir, entry.Name()))
		}
	}
}
