// Package checkout puts a run's code into a step's workspace. That is one commit, through a bare mirror for each
// tenant and repository, or the archive of a modified work tree, which the host also caches.
package checkout

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/base/rmtree"
	"github.com/slipway-ci/slipway/agent/runs/filetimes"
	"github.com/slipway-ci/slipway/agent/runs/preparation"
	"github.com/slipway-ci/slipway/agent/runs/workspacefiles"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Config configures a Manager.
type Config struct {
	Dir string   // holds mirrors/ and work/
	Env []string // added to git's environment, such as proxy variables
	// Paths allows directories of this host as repositories and submodules. They are read as the agent's user, who
	// can also read other tenants' mirrors.
	Paths bool
	// Archive opens the source archive of a tenant by its sha256.
	Archive func(ctx context.Context, tenant ci.TenantID, sha256 string) (io.ReadCloser, error)
	// RemoveAll deletes what steps have left; default os.RemoveAll.
	RemoveAll func(path string) error
	Log       *slog.Logger
}

// gitTimeout limits one git command. An unresponsive server would block all steps of its repository on the host.
const gitTimeout = time.Hour

// Manager owns the mirrors and the workspaces of a host.
type Manager struct {
	cfg     Config
	timeout time.Duration // gitTimeout, or less in tests
	stall   time.Duration // stallLimit, or less in tests

	mu      sync.Mutex
	mirrors map[string]chan struct{}         // a lock for each mirror, which serializes its fetches
	taken   map[string]ci.AttemptID          // workspaces in use
	dirs    map[ci.AttemptID]string          // the workspace of each attempt
	uses    map[string]map[ci.AttemptID]bool // mirrors in use
	grown   map[string]bool                  // mirrors to repack
	trees   map[ci.AttemptID]checkedOut      // work trees of repositories
	spares  map[ci.AttemptID]*spare          // by the attempt that has offered each
	stalled map[string]stalledFetch          // by mirror
	current []refresh                        // the latest updates of refs, oldest first
	// released is closed and replaced when a path leaves taken.
	released chan struct{}
}

// New returns a Manager. It creates directories on first use.
func New(cfg Config) *Manager {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.RemoveAll == nil {
		cfg.RemoveAll = os.RemoveAll
	}
	return &Manager{
		cfg: cfg, timeout: gitTimeout, mirrors: map[string]chan struct{}{}, taken: map[string]ci.AttemptID{},
		dirs: map[ci.AttemptID]string{}, uses: map[string]map[ci.AttemptID]bool{}, grown: map[string]bool{}, trees: map[ci.AttemptID]checkedOut{},
		stall: stallLimit, stalled: map[string]stalledFetch{}, released: make(chan struct{}), spares: map[ci.AttemptID]*spare{},
	}
}

// Request asks for a workspace.
type Request struct {
	Attempt  ci.AttemptID
	Tenant   ci.TenantID
	Workflow string
	Step     string
	Source   ci.Source
	Checkout ci.Checkout
	Shown    bool    // the step's containers may see the workspace, without the mirror
	Access   *Access // nil is the zero value
	// Run lets the steps of a run share one update of the mirror's branches and tags.
	Run ci.RunID
	// Limit, if set, leaves only its sources in the workspace, and no .git.
	Limit *Limit
	// ContentTimes selects the files whose times follow their contents.
	ContentTimes filetimes.Scope
	// Start is set for a workspace that is not fresh. Its checkout may take an ancestor's sources; see Offer.
	Start *workspacefiles.Start
}

// Limit selects the files of a workspace. Empty Sources select all.
type Limit struct{ Sources ci.Filter }

// Workspace is a new directory with the code. If Mirror is not empty, git in the step needs that directory at the
// same path, read-only.
type Workspace struct {
	Dir    string
	Mirror string
}

// Lease reserves the workspace's path. The path is the same for a step in every run, so that compilers' caches
// stay warm. A concurrent attempt gets the first free slot.
func (m *Manager) Lease(req Request) (string, error) {
	m.mu.Lock()
	dir, known := m.dirs[req.Attempt]
	if !known {
		for slot := 1; ; slot++ {
			dir = m.workspacePath(req, slot)
			_, used := m.taken[dir]
			if !used {
				break
			}
		}
		m.taken[dir] = req.Attempt
		m.dirs[req.Attempt] = dir
	}
	m.mu.Unlock()
	return dir, nil
}

// Adopt reserves the workspace and the mirror of an attempt that an earlier agent process left running. If two
// attempts have one path, the later call wins.
func (m *Manager) Adopt(attempt ci.AttemptID, w Workspace) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.taken[w.Dir] = attempt
	m.dirs[attempt] = w.Dir
	m.adoptLinks(attempt, w.Dir)
	if w.Mirror != "" {
		m.use(w.Mirror, attempt)
	}
}

// use records that an attempt needs a mirror. The caller holds mu.
func (m *Manager) use(mirror string, attempt ci.AttemptID) {
	if m.uses[mirror] == nil {
		m.uses[mirror] = map[ci.AttemptID]bool{}
	}
	m.uses[mirror][attempt] = true
}

// Prepare leases the workspace, empties it and checks out the code. It passes messages for the user to logLine.
func (m *Manager) Prepare(ctx context.Context, req Request, logLine func(string)) (Workspace, error) {
	dir, err := m.Lease(req)
	if err != nil {
		return Workspace{}, err
	}
	if err := m.recreate(dir); err != nil {
		return Workspace{}, fmt.Errorf("cannot prepare the workspace %s: %w", dir, err)
	}
	ws := Workspace{Dir: dir}
	if req.Checkout.Disabled {
		return ws, nil
	}
	target, err := joinLocal(dir, req.Checkout.Path)
	if err != nil {
		return ws, err
	}
	if req.Source.Archive != "" || req.Source.Repo != "" {
		var finish func()
		ctx, finish = preparation.Start(ctx, "checkout", "")
		defer finish()
	}
	switch {
	case req.Source.Archive != "":
		err = m.unpack(ctx, req, target, logLine)
		if err == nil {
			err = m.refusePointers(ctx, req, target)
		}
	case req.Source.Repo != "" && req.Source.SHA != "":
		ws.Mirror, err = m.checkout(ctx, req, target, logLine)
	}
	if err == nil && req.Limit != nil {
		ws.Mirror = "" // it has every file
		m.mu.Lock()
		delete(m.trees, req.Attempt)
		m.mu.Unlock()
		err = keepSources(target, req.Limit.Sources, logLine)
	}
	if err == nil {
		err = m.setContentTimes(ctx, req, target)
	}
	return ws, err
}

// Release deletes the workspace and frees its path. An adopted attempt may have been released before, so it keeps the
// files if another attempt now has the path.
func (m *Manager) Release(attempt ci.AttemptID) error {
	m.mu.Lock()
	dir, ok := m.dirs[attempt]
	own := ok && m.taken[dir] == attempt
	m.mu.Unlock()
	m.fillSpare(attempt, dir, own)
	var err error
	if own {
		err = m.cfg.RemoveAll(dir)
	}
	m.mu.Lock()
	delete(m.dirs, attempt)
	delete(m.trees, attempt)
	if own {
		delete(m.taken, dir)
	}
	m.releaseLinks(attempt)
	for mirror, users := range m.uses {
		if users[attempt] {
			m.touch(mirror) // first, so that an eviction sees the recent use
			delete(users, attempt)
		}
	}
	m.mu.Unlock()
	if err != nil {
		return fmt.Errorf("cannot delete the workspace %s: %w", dir, err)
	}
	return nil
}

// Sweep deletes the unused workspaces and the partial mirrors that an earlier agent process left. It runs at startup,
// so it leaves slow deletions to Reclaim.
func (m *Manager) Sweep() error {
	var found []string
	for _, pattern := range []string{"work/*/*/*", "mirrors/*/*.new", "mirrors/*/*" + evicted} {
		hits, err := filepath.Glob(filepath.Join(m.cfg.Dir, pattern))
		if err != nil {
			return err
		}
		found = append(found, hits...)
	}
	var errs []error
	for _, dir := range found {
		m.mu.Lock()
		used := m.busy(dir)
		m.mu.Unlock()
		if !used {
			if err := rmtree.RemoveAll(dir); !errors.Is(err, fs.ErrPermission) {
				errs = append(errs, err)
			}
		}
	}
	return errors.Join(errs...)
}

// safeName converts a name to one path element. It replaces other characters, and adds a hash so that different names
// stay different.
func safeName(name string) string {
	clean := strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9', r == '.', r == '_', r == '-':
			return r
		}
		return '-'
	}, name)
	if clean == name && len(name) <= 80 && strings.Trim(name, ".") != "" {
		return name
	}
	return withHash(clean, name)
}

// withHash shortens clean, and appends a hash of the name that it stands for.
func withHash(clean, name string) string {
	sum := sha256.Sum256([]byte(name))
	return clean[:min(len(clean), 60)] + "-" + hex.EncodeToString(sum[:4])
}

// joinLocal joins path to dir, and refuses a path that leads out of it.
func joinLocal(dir, path string) (string, error) {
	if path == "" || path == "." {
		return dir, nil
	}
	if !filepath.IsLocal(path) {
		return "", ci.Errorf(ci.Invalid, "cannot check out to %q: checkout.path must stay below the workspace", path)
	}
	target := filepath.Join(dir, path)
	if err := os.MkdirAll(target, 0o755); err != nil {
		return "", fmt.Errorf("cannot prepare the workspace: %w", err)
	}
	return target, nil
}

// recreate is like empty, for a workspace. It renames for Reclaim what it cannot delete now, such as root's files
// while the engine is unavailable.
func (m *Manager) recreate(dir string) error {
	err := m.empty(dir)
	if err == nil {
		return nil
	}
	// Only a rename within its parent works for a directory that a step's user owns.
	if os.Rename(dir, filepath.Join(filepath.Dir(dir), swept+rand.Text())) != nil {
		return err
	}
	return m.empty(dir)
}

// empty replaces dir with an empty directory.
func (m *Manager) empty(dir string) error {
	if err := m.cfg.RemoveAll(dir); err != nil {
		return err
	}
	return os.MkdirAll(dir, 0o755)
}
