package checkout

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/preparation"
	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// refsTimeout limits the fetch of branches and tags, which few steps need.
	refsTimeout = 2 * time.Minute
	// listTimeout limits the wait for the origin's first response if the mirror already has the commit.
	listTimeout = 20 * time.Second
	// maxRefreshes is how many updates of refs are remembered.
	maxRefreshes = 256
	// defaultBranchFile, in a mirror, holds the name of the origin's default branch.
	defaultBranchFile = "slipway-default-branch"
	sha256Length      = 64
)

// refresh records that a mirror's refs were updated for a run.
type refresh struct {
	mirror string
	run    ci.RunID
}

// fetch brings the commit into the mirror, and updates its branches and tags once for each run.
func (m *Manager) fetch(ctx context.Context, req Request, origin *remote, logLine func(string)) (string, error) {
	mirror, sha := m.mirrorDir(req.Tenant, origin), req.Source.SHA
	queued := time.Now()
	unlock, err := m.lock(ctx, mirror, req.Attempt)
	if err != nil {
		return "", err
	}
	defer unlock()
	defer m.touch(mirror)
	err = m.ensureMirror(ctx, req, origin, mirror, logLine)
	if err != nil {
		return "", err
	}
	had, err := m.holds(ctx, mirror, sha)
	if err != nil && !packsIntact(ctx, mirror, origin, true) {
		return "", err
	}
	done := refresh{mirror, req.Run}
	m.mu.Lock()
	current := had && req.Run != "" && slices.Contains(m.current, done)
	m.mu.Unlock()
	if current {
		return mirror, nil
	}
	var denied bool
	defer func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.grown[mirror] = true
		if ctx.Err() == nil && !denied { // also in an outage, so that not every step waits for the origin
			m.current = append(m.current[max(0, len(m.current)+1-maxRefreshes):], done)
		}
	}()
	begun := time.Now()
	// The commit itself comes first because it costs least. A server that serves only what a
	// branch or tag points to is asked for everything.
	var exact error
	if !had {
		exact = m.stalledSince(mirror, queued)
	}
	if !had && exact == nil {
		exact = origin.fetch(ctx, mirror, "+"+sha+":refs/slipway/"+sha)
		m.noteStall(mirror, exact)
	}
	if errors.Is(exact, errStalled) {
		return "", fmt.Errorf("cannot fetch from %s: %w", req.Source.Repo, exact)
	}
	if exact != nil {
		if err := origin.fetchRefs(ctx, mirror); err != nil {
			denied = isDenial(err)
			return "", fmt.Errorf("cannot fetch from %s: %w%s", req.Source.Repo, err, origin.hint())
		}
	}
	if err := origin.refresh(ctx, mirror, exact == nil); err != nil {
		m.dropLocks(mirror) // for the next fetch
		denied = had && isDenial(err)
		if denied {
			return "", fmt.Errorf("cannot fetch from %s: %w%s", req.Source.Repo, err, origin.hint())
		}
		logLine(fmt.Sprintf("the branches and tags may be out of date: %v", err))
	}
	if had {
		return mirror, nil
	}
	if !m.has(ctx, mirror, sha) {
		return "", fmt.Errorf("cannot find commit %s in %s: push it first, or check the repository (%w)", sha[:12], req.Source.Repo, exact)
	}
	logLine(fmt.Sprintf("fetched %s of %s in %.1f s", sha[:12], req.Source.Repo, time.Since(begun).Seconds()))
	return mirror, nil
}

// ensureMirror creates a mirror that is missing or damaged. The caller holds its lock.
func (m *Manager) ensureMirror(ctx context.Context, req Request, origin *remote, mirror string, logLine func(string)) error {
	if !packsIntact(ctx, mirror, origin, false) {
		err := m.discard(mirror, logLine)
		if err != nil {
			return fmt.Errorf("cannot replace the damaged mirror of %s: %w", req.Source.Repo, err)
		}
	}
	_, err := os.Stat(filepath.Join(mirror, "HEAD"))
	if !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	err = m.newMirror(ctx, mirror, req.Source.SHA)
	if err != nil {
		return fmt.Errorf("cannot create a mirror of %s: %w", req.Source.Repo, err)
	}
	return nil
}

// packsOf returns the sizes of a mirror's packs, by name. Each fetch adds one.
func packsOf(mirror string) map[string]int64 {
	sizes := map[string]int64{}
	entries, _ := os.ReadDir(filepath.Join(mirror, "objects", "pack")) // the mirror need not exist
	for _, entry := range entries {
		info, err := entry.Info()
		if err == nil && filepath.Ext(entry.Name()) == ".pack" {
			sizes[entry.Name()] = info.Size()
		}
	}
	return sizes
}

// countPacks returns a function that counts the packs that have arrived since as downloads.
func countPacks(ctx context.Context, mirror string) func() {
	before := packsOf(mirror)
	return func() {
		for name, size := range packsOf(mirror) {
			preparation.Downloaded(ctx, size-before[name])
		}
	}
}

// holds is has, with git's error if that suggests damage.
func (m *Manager) holds(ctx context.Context, mirror, sha string) (bool, error) {
	err := m.git(ctx, mirror, "cat-file", "-e", sha+"^{commit}")
	if err != nil && damageSigns.MatchString(err.Error()) {
		return false, err
	}
	return err == nil, nil
}

// refresh records the origin's default branch and, with refs, fetches its branches and tags.
func (r *remote) refresh(ctx context.Context, mirror string, refs bool) error {
	listing, cancel := context.WithTimeoutCause(ctx, listTimeout, fmt.Errorf("%s has not answered within %s", r.repo, listTimeout))
	defer cancel()
	list, err := r.output(listing, mirror, "ls-remote", "--symref", r.repo, "HEAD")
	if err != nil {
		return err
	}
	file := filepath.Join(mirror, defaultBranchFile)
	head, _, _ := strings.Cut(list, "\t")
	branch, ok := strings.CutPrefix(head, "ref: refs/heads/")
	if !ok {
		branch = ""
	}
	if old, _ := os.ReadFile(file); string(old) != branch {
		err = atomicfile.WriteUnsynced(file, []byte(branch), 0o644)
	}
	if err != nil || !refs {
		return err
	}
	fetching, cancel := context.WithTimeout(ctx, refsTimeout)
	defer cancel()
	return r.fetchRefs(fetching, mirror)
}

func (r *remote) fetchRefs(ctx context.Context, mirror string) error {
	return r.fetch(ctx, mirror, "--prune", "+refs/heads/*:refs/heads/*", "+refs/tags/*:refs/tags/*")
}

// fetch gives the mirror as much history as the origin has. Without the shallow flags, git
// would store the commits of a shallow origin without recording where their history ends.
func (r *remote) fetch(ctx context.Context, mirror string, args ...string) error {
	defer countPacks(ctx, mirror)()
	shallow := "--update-shallow"
	if _, err := os.Stat(filepath.Join(mirror, "shallow")); err == nil {
		shallow = "--unshallow"
	}
	return r.git(ctx, mirror, append([]string{"fetch", "--quiet", "--no-tags", "--no-write-fetch-head", "--no-recurse-submodules", shallow, r.repo}, args...)...)
}

// newMirror creates a bare repository under a temporary name and renames it, so that a crash leaves no partial one.
func (m *Manager) newMirror(ctx context.Context, mirror, sha string) error {
	part := mirror + ".new"
	if err := m.empty(part); err != nil {
		return err
	}
	if err := m.git(ctx, part, "init", "--quiet", "--bare", objectFormat(sha), "."); err != nil {
		return err
	}
	// gc would delete objects that workspaces borrow.
	if err := m.git(ctx, part, "config", "gc.auto", "0"); err != nil {
		return err
	}
	return m.install(part, mirror)
}

// objectFormat returns the flag of git init for a repository with this commit id.
func objectFormat(sha string) string {
	if len(sha) == sha256Length {
		return "--object-format=sha256"
	}
	return "--object-format=sha1"
}
