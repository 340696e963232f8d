// Package cache gives steps their directory caches, as working copies of immutable versions.
// DESIGN.md has the contract.
package cache

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/runs/preparation"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/workspacefiles"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// Config configures a Manager.
type Config struct {
	Dir string
	Now func() time.Time // wall clock of the records; default time.Now
	// RemoveAll deletes what steps have left; default os.RemoveAll.
	RemoveAll func(path string) error
	Log       *slog.Logger
	// Bucket holds archives and transfers. Nil keeps all caches on the host.
	Bucket objectstore.Bucket
	// TakeOver makes the agent the owner of the files of a container's user. It may be nil.
	TakeOver func(ctx context.Context, dirs ...string) error

	Host   string // the agent's name, for logs of later steps
	BootID string
	// Ask calls a coordinator. It is required for requests with an Inheritance.
	Ask orders.Ask
}

// Manager owns the cache volumes of a host.
type Manager struct {
	cfg   Config
	gates gates
	sizes sizes
	// missing has a ci.CacheResult for each attempt that lacks the files of an ancestor.
	missing sync.Map

	mu       sync.Mutex // guards the following fields, and all records
	uses     map[ci.AttemptID][]*use
	handles  map[string][]*handle // by directory
	removals map[ci.TenantID][]ci.CacheRemoval
}

// New returns a manager. The directory is created when first needed.
func New(cfg Config) *Manager {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.RemoveAll == nil {
		cfg.RemoveAll = os.RemoveAll
	}
	return &Manager{
		cfg: cfg, uses: map[ci.AttemptID][]*use{}, handles: map[string][]*handle{},
		removals: map[ci.TenantID][]ci.CacheRemoval{}, sizes: sizes{known: map[string]measured{}},
	}
}

// Request asks for the caches of an attempt.
type Request struct {
	Attempt  ci.AttemptID
	Seed     []byte // the cluster's secret that names volumes
	Tenant   ci.TenantID
	Workflow string
	Step     string
	Caches   []ci.CacheSpec // rendered, hashes resolved
	// Partition separates the caches of a trust level from all others, for restore prefixes
	// too. It is empty for the default level.
	Partition string
	Trust     ci.Trust // labels the objects in the bucket
	Root      string   // the cluster's place in the bucket
	// Platform is the host's, or empty for ci.DefaultPlatform. It separates the caches that are not shared.
	Platform string
	// Removals are the tenant's at the time of the assignment, oldest first.
	Removals []ci.CacheRemoval
	// Scratch gives the attempt working copies of its own, and commits none of them.
	Scratch bool
	Run     ci.RunID
	// Inheritance has the versions of the step's ancestors. Without it, a step with Needs or Finally
	// starts from the latest archive.
	Inheritance *ci.Inheritance
	Needs       []string
	Finally     bool
	// Workspace is required with the cache of a workspace. It selects the files of the earlier run.
	Workspace *workspacefiles.Start
}

// Mount is a working copy and where the step wants it.
type Mount struct {
	Source string // on the host
	Target string // as written: absolute, or relative to the workspace
}

// concurrentRestores limits the memory of an attempt's downloads.
const concurrentRestores = 4

// Acquire returns a working copy for each cache. It waits for the lock of an exclusive one. An attempt can
// call it several times, but must ask for all exclusive caches in one call.
func (m *Manager) Acquire(ctx context.Context, req Request, tell func(string)) ([]Mount, error) {
	m.catchUp(req)
	tell = serialized(tell)
	wanted, added, err := m.addUses(req)
	if err == nil {
		err = prepareAll(ctx, added, tell)
	}
	if err != nil {
		m.noteMissing(req.Attempt, err)
		m.release(added)
		return nil, err
	}
	var mounts []Mount
	for i, u := range wanted {
		<-u.prepared // by another call, which ends with ctx too
		if u.Since == 0 {
			return nil, fmt.Errorf("cannot prepare the cache %q for %s", u.spec.Key, u.spec.Path)
		}
		mounts = append(mounts, Mount{Source: u.path(u.Copy), Target: req.Caches[i].Path})
	}
	return mounts, nil
}

// addUses returns the attempt's use of each cache of a request, and those among them that are new.
// With an error, the caller must release those.
func (m *Manager) addUses(req Request) (wanted, added []*use, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, spec := range req.Caches {
		dir := m.dir(req, spec)
		i := slices.IndexFunc(m.uses[req.Attempt], func(u *use) bool { return u.dir == dir })
		if i < 0 {
			i = len(m.uses[req.Attempt])
			m.uses[req.Attempt] = append(m.uses[req.Attempt], newUse(m.openLocked(dir), req, spec))
			added = append(added, m.uses[req.Attempt][i])
		}
		u := m.uses[req.Attempt][i]
		wanted = append(wanted, u)
		if slices.Contains(added, u) {
			u.spec.Remote = u.spec.Remote || spec.Remote
		}
		// The parser separates keys that are written alike; these became equal when they were rendered.
		// Download stores can be one directory.
		if u.spec.Path != spec.Path && (u.spec.OwnCopy() || spec.OwnCopy()) {
			err = &runtime.Problem{Reason: ci.ReasonInvalidPath, Err: fmt.Errorf("the caches at %s and %s would be one directory, "+
				"because both have the key %q; give them different keys, or list both paths in one cache", u.spec.Path, spec.Path, spec.Key)}
		}
	}
	return wanted, added, err
}

// prepareAll takes the locks in an order that is the same for all attempts, and fills the copies concurrently.
func prepareAll(ctx context.Context, uses []*use, tell func(string)) error {
	slices.SortFunc(uses, func(a, b *use) int { return cmp.Compare(a.dir, b.dir) })
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(concurrentRestores)
	for _, u := range uses {
		kind, name := "cache", u.spec.Path
		if isWorkspace(u.spec) {
			kind, name = "workspace", ""
		}
		ctx, finish := preparation.Start(ctx, kind, name)
		err := u.lock(ctx, tell)
		g.Go(func() error {
			defer close(u.prepared)
			defer finish()
			if err == nil {
				err = u.prepare(ctx, tell)
			}
			if err != nil && isWorkspace(u.spec) {
				return fmt.Errorf("cannot continue the workspace: %w", err)
			}
			if err != nil {
				return fmt.Errorf("cannot prepare the cache %q for %s: %w", u.spec.Key, u.spec.Path, err)
			}
			return nil
		})
	}
	return g.Wait()
}

func serialized(tell func(string)) func(string) {
	var mu sync.Mutex
	return func(line string) {
		mu.Lock()
		defer mu.Unlock()
		tell(line)
	}
}

func quiet(string) {}

func (m *Manager) usesOf(attempt ci.AttemptID) []*use {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.uses[attempt])
}

// Adopt resumes the uses of an attempt that an earlier agent process has started.
func (m *Manager) Adopt(req Request) {
	_, added, _ := m.addUses(req) // the attempt has already started with these directories
	for _, u := range added {
		u.adopt()
		close(u.prepared)
	}
}

// Commit stores what an attempt has left, once its processes have ended, and returns that for its report.
// A repeated call returns the same, also in a later agent process.
func (m *Manager) Commit(ctx context.Context, attempt ci.AttemptID, how caches.Ending, tell func(string)) (results []ci.CacheResult) {
	results = m.missingOf(attempt)
	for _, u := range m.usesOf(attempt) {
		results = append(results, u.end(ctx, how, tell))
	}
	return results
}

func (m *Manager) mark(attempt ci.AttemptID, how caches.Ending) {
	m.Commit(context.Background(), attempt, how, quiet) //nolint:forbidigo // the callers take no context, and must finish
}

// Unmount frees the working copies and locks of an attempt after Commit, so that other steps need not wait for Save.
func (m *Manager) Unmount(attempt ci.AttemptID) {
	for _, u := range m.usesOf(attempt) {
		u.unmount()
	}
}

// Save commits the caches of an attempt that has passed, and updates the archives of the remote ones.
// Call it before Release. Failures are reported to tell as warnings.
func (m *Manager) Save(ctx context.Context, attempt ci.AttemptID, tell func(string)) {
	for _, u := range m.usesOf(attempt) {
		u.end(ctx, caches.Passed, tell)
		u.save(ctx, tell)
	}
}

// Release ends an attempt's use of its caches. It commits those that have not been committed yet.
func (m *Manager) Release(attempt ci.AttemptID, passed bool) {
	how := caches.Failed
	if passed {
		how = caches.Passed
	}
	m.mark(attempt, how)
	m.release(m.usesOf(attempt))
	m.missing.Delete(attempt)
}

func (m *Manager) release(uses []*use) {
	for _, u := range uses {
		u.abandon()
		u.unmount()
		u.close()
		m.mu.Lock()
		m.uses[u.Attempt] = slices.DeleteFunc(m.uses[u.Attempt], func(other *use) bool { return other == u })
		if len(m.uses[u.Attempt]) == 0 {
			delete(m.uses, u.Attempt)
		}
		m.mu.Unlock()
		m.tidy(u.dir)
	}
}
