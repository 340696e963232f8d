// Package cache keeps folders on the host between runs: a volume a key, named
// so that one tenant can never reach another's, evicted by our own record of
// the last use.
package cache

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/internal/runs/preparation"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/dirsize"
	"github.com/slipway-ci/slipway/shared/objectstore"
)

// Config says where the volumes lie.
type Config struct {
	Dir string
	Env []string         // added to that of the programs which copy volumes
	Now func() time.Time // wall clock of the records; default time.Now
	// RemoveAll deletes what steps have left; default os.RemoveAll.
	RemoveAll func(path string) error
	Log       *slog.Logger
	// Bucket holds the copies of remote caches. Nil keeps all caches on the host.
	Bucket objectstore.Bucket
	// TakeOver makes the files of a container's user readable for the agent. It may be nil.
	TakeOver func(ctx context.Context, dirs ...string) error
}

// Manager owns the cache volumes of a host.
type Manager struct {
	cfg Config

	mu     sync.Mutex
	held   map[ci.AttemptID][]*volume
	gates  map[string]*gate // users of exclusive volumes, makers of any
	counts map[string]int   // users of each volume

	removals map[ci.TenantID][]ci.CacheRemoval // guarded by mu
	sizes    sizes

	records sync.Mutex // records are read and written back

	failedLookups atomic.Int64 // timeouts in renew
}

// volume is one cache folder in use by an attempt.
type volume struct {
	dir       string // holds data/ and record.json
	shared    string // the key's directory, which is dir unless the attempt has a private volume
	unchecked bool   // the bucket may have had a newer archive when the step began
	scope     string
	spec      ci.CacheSpec
	exclusive bool
	scratch   bool
	remote    *remote // nil for a cache that stays on the host
	mounted   bool    // the attempt has acquired it; guarded by Manager.mu
	// mountedAt is by the file system's clock, and zero for an adopted attempt. It is guarded by Manager.mu.
	mountedAt time.Time
	ended     atomic.Bool // the end of this use is recorded
	// interrupted means that this use counts in the record's Interruptions.
	interrupted atomic.Bool
	unsaved     atomic.Bool // the volume has changes that this use has not uploaded
}

// New returns a manager; the folder is made when first needed.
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
		cfg: cfg, held: map[ci.AttemptID][]*volume{}, gates: map[string]*gate{}, counts: map[string]int{},
		removals: map[ci.TenantID][]ci.CacheRemoval{}, sizes: sizes{known: map[string]measured{}},
	}
}

// Request asks for the volumes of an attempt.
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
	Trust     ci.Trust // labels the copies of remote caches
	Root      string   // the cluster's place in the bucket
	// Removals are the tenant's at the time of the assignment, oldest first.
	Removals []ci.CacheRemoval
	// Scratch gives the attempt its own copies of the volumes. No other attempt sees them, and Release drops them.
	Scratch bool
	// A step with Needs or Finally starts from what the earlier steps of Run have uploaded.
	Run     ci.RunID
	Needs   []string
	Finally bool
	// CacheAncestors are the steps with remote caches that Step follows, directly or not. UnsavedCaches
	// has what Unsaved has returned for them.
	CacheAncestors []string
	UnsavedCaches  []string
}

// Mount is a volume and where the step wants it.
type Mount struct {
	Source string // on the host
	Target string // as written: absolute, or relative to the workspace
}

// Acquire returns a folder for each cache, restored from the best match where
// the key is new. An exclusive volume is waited for.
func (m *Manager) Acquire(ctx context.Context, req Request, tell func(string)) ([]Mount, error) {
	m.catchUp(req)
	volumes := m.volumesOf(req)
	err := m.acquireAll(ctx, req, volumes, serialized(tell))
	if err != nil {
		m.Release(req.Attempt, false)
		return nil, err
	}
	var mounts []Mount
	for _, spec := range req.Caches {
		shared := m.dir(req, scopeOf(req, spec), spec.Key)
		at := slices.IndexFunc(volumes, func(v *volume) bool { return v.shared == shared })
		source := filepath.Join(volumes[at].dir, "data")
		// The parser separates keys that are written alike; these became equal when they were rendered.
		if i := slices.IndexFunc(mounts, func(other Mount) bool { return other.Source == source }); i >= 0 {
			tell(fmt.Sprintf("warning: the caches at %s and %s are one directory, because both have the key %q; "+
				"give them different keys, or list both paths in one cache", mounts[i].Target, spec.Path, spec.Key))
		}
		mounts = append(mounts, Mount{Source: source, Target: spec.Path})
	}
	return mounts, nil
}

// volumesOf returns the volumes of a request, each once, in an order that is the
// same for everybody: two steps that want the same exclusive ones would else wait
// for each other.
func (m *Manager) volumesOf(req Request) []*volume {
	byDir := map[string]*volume{}
	for _, spec := range req.Caches {
		scope := scopeOf(req, spec)
		dir := m.dir(req, scope, spec.Key)
		if byDir[dir] == nil {
			byDir[dir] = &volume{dir: dir, shared: dir, scope: scope, spec: spec, scratch: req.Scratch}
		}
		byDir[dir].exclusive = byDir[dir].exclusive || spec.Mode == "exclusive"
		if spec.Remote {
			byDir[dir].remote = m.remoteOf(req, spec)
		}
	}
	return slices.SortedFunc(maps.Values(byDir), func(a, b *volume) int { return cmp.Compare(a.dir, b.dir) })
}

// concurrentRestores limits the memory of an attempt's downloads.
const concurrentRestores = 4

// acquireAll takes the volumes in order, and fills them concurrently.
func (m *Manager) acquireAll(ctx context.Context, req Request, volumes []*volume, tell func(string)) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(concurrentRestores)
	for _, v := range volumes {
		ctx, finish := preparation.Start(ctx, "cache", v.spec.Path)
		err := m.hold(ctx, req, v, tell)
		g.Go(func() error {
			defer finish()
			if err == nil {
				err = m.acquire(ctx, req, v, tell)
			}
			if err != nil {
				return fmt.Errorf("cannot prepare the cache %q for %s: %w", v.spec.Key, v.spec.Path, err)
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

// hold counts the attempt as a user of a volume. It waits for an exclusive one.
func (m *Manager) hold(ctx context.Context, req Request, v *volume, tell func(string)) error {
	if v.exclusive {
		if err := m.enter(ctx, v.dir, func() {
			tell(fmt.Sprintf("waiting for the cache %q, which another step uses exclusively", v.spec.Key))
		}); err != nil {
			return err
		}
	}
	m.mu.Lock()
	m.held[req.Attempt] = append(m.held[req.Attempt], v)
	m.counts[v.dir]++
	m.mu.Unlock()
	return nil
}

func (m *Manager) acquire(ctx context.Context, req Request, v *volume, tell func(string)) error {
	failures := m.failedLookups.Load()
	// Steps that begin together want the same new volume: the first makes it.
	making := v.dir + ".new"
	if err := m.enter(ctx, making, func() {}); err != nil {
		return err
	}
	defer m.leave(making)
	err := m.dropDamaged(v, tell)
	if err != nil {
		return err
	}
	if m.expired(v) {
		if err := m.cfg.RemoveAll(v.dir); err != nil {
			return err
		}
	}
	_, err = os.Stat(filepath.Join(v.dir, "data"))
	if errors.Is(err, fs.ErrNotExist) {
		err = m.create(ctx, req, v, tell)
	} else {
		err = m.renew(ctx, req, v, failures, tell)
	}
	if err != nil {
		return err
	}
	err = m.avoidOutdated(ctx, req, v, tell)
	if err != nil {
		return err
	}
	err = checkData(v.dir)
	if err != nil {
		return err
	}
	m.mu.Lock()
	v.mounted = true
	v.mountedAt = time.Now()
	m.mu.Unlock()
	return m.update(v.dir, func(r *record) { r.Used = m.cfg.Now() })
}

// create makes a new volume, as a copy of the newest one whose key begins with
// a restore prefix. It appears by rename, so that a crash leaves no half.
func (m *Manager) create(ctx context.Context, req Request, v *volume, tell func(string)) (err error) {
	part := v.dir + ".new"
	if err := m.cfg.RemoveAll(part); err != nil {
		return err
	}
	if err := os.MkdirAll(part, 0o755); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, m.cfg.RemoveAll(part))
		}
	}()
	data := filepath.Join(part, "data")
	rec := m.newRecord(req, v)
	restored, err := m.fill(ctx, req, v, data, &rec, tell)
	if err != nil {
		return err
	}
	if !restored {
		if err := makeData(data); err != nil {
			return err
		}
	}
	if !restored && !v.spec.Remote && len(req.Needs) > 0 {
		tell(fmt.Sprintf("cache %q starts empty on this host; if an earlier step fills it, set remote: true", v.spec.Key))
	}
	if v.remote != nil && rec.ETag == "" {
		rec.Inherited = fingerprintOf(ctx, data)
	}
	if err := writeRecord(part, rec); err != nil {
		return err
	}
	return os.Rename(part, v.dir)
}

// restore copies the first source that no step is writing to data, if there is one. A failed copy, as on a
// full disk, is no error: a step can run without its cache.
func (m *Manager) restore(ctx context.Context, req Request, v *volume, sources []found, data string, tell func(string)) (bool, error) {
	original := m.originalOf(req, v)
	if original != nil {
		sources = slices.Insert(sources, 0, *original)
	}
	for _, from := range sources {
		unpin, ok := m.pin(from.dir)
		if !ok {
			continue // it has just been evicted
		}
		begun := m.cfg.Now()
		failure := m.copyVolume(ctx, from.dir, data)
		unpin()
		if failure == nil {
			tell(fmt.Sprintf("cache %q restored from %q in %.1f s", v.spec.Key, from.Key, m.cfg.Now().Sub(begun).Seconds()))
			return true, nil
		}
		err := cmp.Or(ctx.Err(), m.cfg.RemoveAll(data))
		if err != nil {
			return false, err
		}
		tell(fmt.Sprintf("cache %q cannot be restored from %q: %v", v.spec.Key, from.Key, failure))
		if !errors.Is(failure, errBeingWritten) {
			break
		}
	}
	return false, nil
}

func (m *Manager) copyVolume(ctx context.Context, dir, data string) error {
	check := m.watchWriters(dir)
	err := check(ctx)
	if err != nil {
		return err
	}
	// cp knows reflinks, holes, owners and times; a walk of our own would not
	cmd := exec.CommandContext(ctx, "cp", "-a", "--reflink=auto", filepath.Join(dir, "data"), data)
	cmd.Env = append(os.Environ(), m.cfg.Env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		why, _, _ := strings.Cut(string(out), "\n") // a line for each file
		err = fmt.Errorf("%s (%w)", why, err)
	}
	return cmp.Or(check(ctx), err)
}

// originalOf returns the volume of which a scratch volume is a copy, or nil.
func (m *Manager) originalOf(req Request, v *volume) *found {
	if !v.scratch {
		return nil
	}
	req.Scratch = false
	dir := m.dir(req, v.scope, v.spec.Key)
	rec, err := readRecord(dir)
	if err != nil {
		return nil
	}
	return &found{dir: dir, record: rec}
}

// MarkPassed lets restore prefixes match the volumes of an attempt that has passed, before it
// releases them.
func (m *Manager) MarkPassed(attempt ci.AttemptID) {
	m.mu.Lock()
	volumes := slices.Clone(m.held[attempt])
	m.mu.Unlock()
	for _, v := range volumes {
		if err := m.endUse(v, true); err != nil {
			m.cfg.Log.Warn("cannot mark a cache as passed", "key", v.spec.Key, "error", err)
		}
	}
}

// Release gives an attempt's volumes back. A volume in which no step ever
// passed is dropped: half a download must not become a cache.
func (m *Manager) Release(attempt ci.AttemptID, passed bool) {
	m.mu.Lock()
	volumes := m.held[attempt]
	delete(m.held, attempt)
	m.mu.Unlock()
	for _, v := range volumes {
		m.release(v, passed)
	}
}

func (m *Manager) release(v *volume, passed bool) {
	// Noted before it lets go: the last one decides by it.
	err := m.endUse(v, passed)
	m.mu.Lock()
	m.counts[v.dir]--
	last := m.counts[v.dir] == 0
	if last {
		delete(m.counts, v.dir)
	}
	m.mu.Unlock()
	if err == nil && last {
		err = m.settle(v)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // else it was never made, or is gone
		m.cfg.Log.Warn("cannot finalize a cache after its step", "key", v.spec.Key, "error", err)
	}
	if v.exclusive {
		m.leave(v.shared)
	}
}

// settle drops a volume that never served, was removed, hides its archive or outgrew its cap, unless somebody has
// taken it meanwhile.
func (m *Manager) settle(v *volume) error {
	rec, err := readRecord(v.dir)
	if err != nil {
		return err
	}
	drop := !rec.Passed || rec.Superseded || rec.outdatedBy(m.removalsOf(rec.Tenant))
	if !drop {
		drop, err = m.hidesArchive(v, rec)
		if err != nil {
			return err
		}
	}
	if limit := v.spec.MaxSize; !drop && limit > 0 {
		size, err := dirsize.Of(filepath.Join(v.dir, "data"))
		if err != nil {
			return err
		}
		if drop = size > limit; drop {
			m.cfg.Log.Info("deleting a cache that exceeds its max_size", "key", rec.Key, "bytes", size, "max_size", limit)
		}
	}
	if !drop {
		return nil
	}
	if err := m.Evict(filepath.Base(v.dir)); !errors.Is(err, ErrInUse) {
		return err
	}
	return nil
}

// Adopt notes the volumes of an attempt that an earlier agent left running.
func (m *Manager) Adopt(req Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, v := range m.volumesOf(req) {
		// One that had given it back already may stand in the journal beside the next.
		v.exclusive = v.exclusive && m.gates[v.dir] == nil
		if v.exclusive {
			m.gate(v.dir).turn <- struct{}{}
		}
		private := m.privateDir(req, v)
		_, err := os.Stat(private)
		if err == nil {
			v.dir = private
		}
		v.mounted = true
		m.held[req.Attempt] = append(m.held[req.Attempt], v)
		m.counts[v.dir]++
	}
}

// scopeOf names who shares a cache within its tenant.
func scopeOf(req Request, spec ci.CacheSpec) string {
	if partition := req.Partition; partition != "" {
		req.Partition = ""
		return strconv.Quote(partition) + "/" + scopeOf(req, spec)
	}
	switch spec.Scope {
	case "tenant":
		return "tenant"
	case "step":
		return "step/" + req.Workflow + "/" + req.Step
	default:
		return "workflow/" + req.Workflow
	}
}

// dir is the volume's folder: an HMAC, so that no name a tenant can choose
// leads to another's.
func (m *Manager) dir(req Request, scope, key string) string {
	mac := hmac.New(sha256.New, req.Seed)
	for _, part := range []string{string(req.Tenant), scope, key} {
		fmt.Fprintf(mac, "%d:%s", len(part), part)
	}
	generation := generationOf(req, scope, key)
	if generation != 0 {
		fmt.Fprintf(mac, "generation %d", generation)
	}
	if req.Scratch {
		fmt.Fprintf(mac, "scratch %s", req.Attempt)
	}
	return filepath.Join(m.cfg.Dir, hex.EncodeToString(mac.Sum(nil))[:40])
}
