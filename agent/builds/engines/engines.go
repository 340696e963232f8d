// Package engines runs private Docker engines: pools of dockerd for each tenant and trust level, in
// namespaces of their own. A Manager in the agent starts them on demand. Each has a keeper, a
// process that outlives the agent. DESIGN.md explains the isolation.
package engines

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime/cgroup"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// DefaultIdle is how long an engine runs without a step.
	DefaultIdle = 10 * time.Minute
	// runIdle is how long the engine of one run waits for another of its steps.
	runIdle = time.Minute
	// askWait bounds a question that a keeper answers from memory.
	askWait = 10 * time.Second
)

// Config is what a Manager needs.
type Config struct {
	Dir        string   // holds one directory per engine
	RuntimeDir string   // for sockets; only root may enter it
	Command    []string // starts a process that calls RunKeeper

	HostSocket   string // of the host's engine
	CgroupDriver string // of the host's engine
	Uplinks      Uplinks
	// Registry is the address of the agent's registry endpoint; empty if it has none.
	Registry string
	// Holds, if set, reports whether later steps need an engine's images. That of a run then keeps its data.
	Holds func(name string) bool
	// StepEnv is what the agent adds to every step. Engines use its proxy variables.
	StepEnv map[string]string

	Idle    time.Duration // default DefaultIdle
	MaxIdle int           // engines that run without a step
	Log     *slog.Logger
}

// Uplinks creates and removes the containers that connect engines to the network.
type Uplinks interface {
	// StartUplink replaces any container of that name.
	StartUplink(ctx context.Context, name string) (id string, pid int, gateway netip.Addr, err error)
	// StartAnchor does too, unless it can reuse that one. Its container enters a network namespace. The id is empty if the host cannot do that.
	StartAnchor(ctx context.Context, name, namespace, nameServer string, hosts []string) (id string, pid int, err error)
	// RemoveUplink removes a container of either kind.
	RemoveUplink(ctx context.Context, name string) error
}

// Pool separates the engines of different kinds of steps, which would not use each other's caches.
type Pool string

// The pools.
const (
	Scripts Pool = ""
	Builds  Pool = "build"
	Jobs    Pool = "job" // of GitHub Actions
)

// Key identifies a pool of engines, each of which serves one attempt at a time.
type Key struct {
	Tenant ci.TenantID
	Trust  ci.Trust
	// Run is set for engines that serve one run and are then deleted.
	Run ci.RunID
	// Seed is a secret of the tenant. A later tenant of the same name has another one.
	Seed string
	Pool Pool
	// Work identifies the attempt's step among all runs. An engine that has served it is likely to have its layers.
	Work string
	// ProxyLogin gives the engine the password of the host's proxy. It is not part of the engine's name.
	ProxyLogin bool
}

// formatSuffix ends the directory names of current engines. An engine without it may have exported
// layers with wrong files. It gets no new attempts, and is deleted after its last one.
const formatSuffix = "-2"

// name is the engine's directory.
func (k Key) name() string { return k.obsoleteName() + formatSuffix }

func (k Key) obsoleteName() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", k.Tenant, k.Trust, k.Run, k.Seed))
	return fmt.Sprintf("%x", sum[:16])
}

// String returns the name that operators see.
func (k Key) String() string {
	if k.Run != "" {
		return fmt.Sprintf("%s/%s/%s", k.Tenant, k.Trust, k.Run)
	}
	return fmt.Sprintf("%s/%s", k.Tenant, k.Trust)
}

// Endpoint is how a gateway serves an engine to one attempt.
type Endpoint struct {
	Socket  string // of the engine
	Control string // the keeper's socket
	// PortsPath is the request to Control that updates the attempt's published ports.
	PortsPath string
	// Cgroup is the parent of the attempt's containers in the engine.
	Cgroup string
}

// Manager is the agent's side of its engines. It keeps no state that a restart could lose, and
// is safe for concurrent use.
type Manager struct {
	cfg      Config
	lifetime time.Duration // see launchConfig
	// hostContainerd says whether the host's engine has the containerd image store. It is nil while that is unknown.
	hostContainerd atomic.Pointer[bool]

	mu      sync.Mutex
	turns   map[string]chan struct{} // by directory; closed when the operation on it ends
	keepers []*os.Process            // started by this process, and not reaped yet
}

// New returns a Manager. It creates nothing until an attempt needs an engine.
func New(cfg Config) *Manager {
	cfg.Idle = cmp.Or(cfg.Idle, DefaultIdle)
	return &Manager{cfg: cfg, turns: map[string]chan struct{}{}}
}

func (m *Manager) paths(name string) paths {
	dir := filepath.Join(m.cfg.Dir, name)
	sum := sha256.Sum256([]byte(dir))
	id := fmt.Sprintf("%x", sum[:6])
	return paths{ID: id, Dir: dir, Run: filepath.Join(m.cfg.RuntimeDir, "e"+id)}
}

// pathsOf locates an attempt's engine.
func (m *Manager) pathsOf(key Key, id ci.AttemptID) paths {
	if name, err := os.Readlink(m.reservation(id)); err == nil {
		return m.paths(name)
	}
	return m.paths(key.name())
}

func (p paths) obsolete() bool { return !strings.HasSuffix(p.Dir, formatSuffix) }

// all returns every engine that has a directory.
func (m *Manager) all() (all []paths) {
	entries, _ := os.ReadDir(m.cfg.Dir) // it does not exist before the first engine
	for _, e := range entries {
		all = append(all, m.paths(e.Name()))
	}
	return all
}

// take serializes the operations on one engine.
func (m *Manager) take(ctx context.Context, p paths) (release func(), err error) {
	for {
		m.mu.Lock()
		busy := m.turns[p.Dir]
		if busy == nil {
			done := make(chan struct{})
			m.turns[p.Dir] = done
			m.mu.Unlock()
			return func() {
				m.mu.Lock()
				defer m.mu.Unlock()
				delete(m.turns, p.Dir)
				close(done)
			}, nil
		}
		m.mu.Unlock()
		select {
		case <-busy:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func (m *Manager) nest(ctx context.Context, p paths) (cgroup.Nest, error) {
	budgets, err := cgroup.OpenBudgets(ctx, m.cfg.CgroupDriver, m.cfg.Dir)
	if err != nil {
		return cgroup.Nest{}, err
	}
	return budgets.Nest(p.ID), nil
}

func attemptPath(id ci.AttemptID) string { return "/attempts/" + string(id) }

// Endpoint returns an attempt's addresses, which work between Attach and Detach.
func (m *Manager) Endpoint(key Key, id ci.AttemptID) Endpoint {
	_, _ = m.Reserve(key, id, nil) // Attach reports a failure
	p := m.pathsOf(key, id)
	return Endpoint{Socket: p.link(id), Control: p.control(), PortsPath: attemptPath(id) + "/ports", Cgroup: "/" + shareName(id)}
}

var errObsolete = errors.New("an upgrade has replaced the private Docker engine while the step was starting")

// Attach starts the engine unless it runs, and admits an attempt to it. It returns the control
// group for the step's own container. Call Detach even after an error.
func (m *Manager) Attach(ctx context.Context, key Key, a Attempt, say func(string)) (cgroupParent string, err error) {
	_, err = m.Reserve(key, a.ID, nil)
	if err != nil {
		return "", fmt.Errorf("cannot reserve a private Docker engine: %w", err)
	}
	p := m.pathsOf(key, a.ID)
	if p.obsolete() {
		return "", errObsolete
	}
	if err := m.stopOutdated(ctx, key, p); err != nil {
		return "", fmt.Errorf("cannot restart the private Docker engine with the new network setting: %w", err)
	}
	release, err := m.take(ctx, p)
	if err != nil {
		return "", err
	}
	defer release()
	nest, err := m.nest(ctx, p)
	if err != nil {
		return "", err
	}
	err = call(ctx, p.control(), http.MethodPut, attemptPath(a.ID), a, nil)
	if ctx.Err() == nil && isStopped(err) {
		say("starting the private Docker engine " + key.String())
		if err = m.start(ctx, key, p); err == nil {
			err = call(ctx, p.control(), http.MethodPut, attemptPath(a.ID), a, nil)
		}
	}
	if err == nil {
		err = os.WriteFile(p.claim(a.ID), nil, 0o600)
	}
	if err != nil {
		return "", fmt.Errorf("cannot use the private Docker engine: %w", err)
	}
	noteWork(p, key.Work)
	return nest.Parent(), nil
}

// Detach removes what an attempt has in its engine. The step's own container must be gone. An
// attempt that is not attached is no error.
func (m *Manager) Detach(ctx context.Context, key Key, id ci.AttemptID) error {
	p := m.pathsOf(key, id)
	if err := m.detach(ctx, p, id); err != nil {
		return err
	}
	return os.RemoveAll(m.reservation(id))
}

// Discard is Detach for the last attempt of a run. If the engine is the run's own, it also stops it and deletes its data.
func (m *Manager) Discard(ctx context.Context, key Key, id ci.AttemptID) error {
	p := m.pathsOf(key, id)
	err := m.Detach(ctx, key, id)
	if err != nil || key.Run == "" {
		return err
	}
	return unlessInUse(m.stop(ctx, p, true))
}

func (m *Manager) detach(ctx context.Context, p paths, id ci.AttemptID) error {
	release, err := m.take(ctx, p)
	if err != nil {
		return err
	}
	defer release()
	if err := os.Remove(p.claim(id)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	now := time.Now()
	_ = os.Chtimes(p.record(), now, now) // for eviction, which takes the least recently used first
	if err := call(ctx, p.control(), http.MethodDelete, attemptPath(id), nil, nil); err == nil || ctx.Err() != nil {
		return err
	}
	return m.afterStop(ctx, p, false)
}

// Lost reports whether the engine has stopped since the attempt was attached.
func (m *Manager) Lost(ctx context.Context, key Key, id ci.AttemptID) bool {
	s, err := statusOf(ctx, m.pathsOf(key, id))
	return ctx.Err() == nil && (err != nil || !slices.Contains(s.Attempts, id))
}

// Written returns by how many bytes an attempt with a disk limit has grown the engine's data.
func (m *Manager) Written(ctx context.Context, key Key, id ci.AttemptID) (bytes int64, err error) {
	err = call(ctx, m.pathsOf(key, id).control(), http.MethodGet, attemptPath(id)+"/written", nil, &bytes)
	return bytes, err
}

// Pressure returns what an attached attempt has met in its engine.
func (m *Manager) Pressure(ctx context.Context, key Key, id ci.AttemptID) (p Pressure, err error) {
	ctx, cancel := context.WithTimeout(ctx, askWait)
	defer cancel()
	err = call(ctx, m.pathsOf(key, id).control(), http.MethodGet, attemptPath(id)+"/pressure", nil, &p)
	return p, err
}

func statusOf(ctx context.Context, p paths) (s status, err error) {
	ctx, cancel := context.WithTimeout(ctx, askWait)
	defer cancel()
	err = call(ctx, p.control(), http.MethodGet, "/status", nil, &s)
	return s, err
}

// claims returns the attempts that were attached to an engine and not detached yet, even if the
// engine has stopped since.
func claims(p paths) (ids []ci.AttemptID) {
	entries, _ := os.ReadDir(p.Run) // it exists only around a running engine
	for _, e := range entries {
		if id, ok := strings.CutPrefix(e.Name(), claimPrefix); ok {
			ids = append(ids, ci.AttemptID(id))
		}
	}
	return ids
}
