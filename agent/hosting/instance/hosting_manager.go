// Package instance runs the service instances of one host in Docker containers,
// with their networks and volumes. It works from its own records, so instances
// restart while no coordinator is reachable. DESIGN.md describes the guarantees.
package instance

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// retryInterval paces calls to an engine or proxy that has failed.
	retryInterval = time.Second
	// resyncInterval is how often the engine's objects are compared with the records.
	resyncInterval = 30 * time.Second
)

// Image is an image that is present on the host.
type Image struct {
	ID     string
	Digest string // REPOSITORY@sha256:..., or ID
	// Platforms is service.Status.Platforms. A pull that fails because the image is for another platform also sets it, and Digest.
	Platforms string
	// Release allows disk clean-up to delete the image, unless Manager.Images names it.
	Release func()
}

// Config is what a Manager needs.
type Config struct {
	// Dir holds the records. It is created when the host first joins an environment.
	Dir        string
	Cluster    string
	DockerHost string
	// Subnets is the range from which each service's /24 is allocated. Default DefaultSubnets.
	Subnets netip.Prefix
	// Unsupported returns why this host cannot run instances, or nil. Optional.
	Unsupported func() error
	Proxy       Proxy
	// MetricsDir is where the proxy stores metrics and access logs. The instances' resource use is added there. Optional.
	MetricsDir string
	// Pull puts an assignment's image on the host.
	Pull func(context.Context, *service.Assignment, []ci.RegistryLogin) (Image, error)
	// Ask calls a coordinator. Without it, images get no names of their own, because nothing would release those. Optional.
	Ask orders.Ask
	// Credentials fetches an instance's secrets. It may wait for a coordinator.
	Credentials func(context.Context, service.Key, service.InstanceID) (*ci.Credentials, error)
	// Store follows the presigned links of backups. Optional.
	Store *http.Client
	// Tool installs the program that copies volumes. Without it, the host lacks ci.CapDataCare. Optional.
	Tool func() (Tool, error)
	// GuardPause has another process resume a container unless dismiss is called soon. Optional.
	GuardPause func(engine, container string) (dismiss func(), err error)
	// Logs receives the output of all instances. Optional.
	Logs LogExporter
	// Limits sets the process limits of new containers. Optional.
	Limits Limits
	// RunAsRoot runs a shell script as root in the host's network namespace. Without it, no service with egress rules starts.
	RunAsRoot func(ctx context.Context, script string) error
	// StepEndpoint returns the address of the S3 endpoint of steps, which egress rules leave open. Optional.
	StepEndpoint func() string

	// VolumeDir, if set, holds the data of volumes instead of the engine's own storage.
	// RemoveAll must then be able to delete what containers write there.
	VolumeDir string
	RemoveAll func(path string) error
	// RemoveOnExit is asked when Run ends. If it returns true, containers and networks are
	// removed; the next Run creates them again. Optional.
	RemoveOnExit func() bool
	Log          *slog.Logger
}

// Manager reconciles the coordinators' assignments into the engine. It is safe for concurrent use.
type Manager struct {
	cfg      Config
	store    *store
	engine   *engine
	networks *networks
	volumes  *volumes
	router   *router
	console  *console
	egress   *enforcer
	names    *imageNames

	leftovers leftovers
	transfers *transfers
	departure departure

	needed  chan struct{} // signals that the host may have become part of an environment
	ready   chan struct{} // closed after the first inventory
	tidy    chan struct{} // requests housekeeping
	changed chan struct{} // requests a report

	mu      sync.Mutex
	tasks   *lifecycle.Tasks // nil until ready
	desired *service.Desired // nil until a coordinator has sent it
	routing service.Routing
	workers map[service.InstanceID]*worker
}

// New loads the records. It does not contact the engine.
func New(cfg Config) (*Manager, error) {
	cfg.Subnets = cmp.Or(cfg.Subnets, DefaultSubnets)
	if err := CheckSubnets(cfg.Subnets); err != nil {
		return nil, err
	}
	m := &Manager{
		cfg: cfg, store: &store{dir: cfg.Dir, log: cfg.Log}, workers: map[service.InstanceID]*worker{},
		needed: make(chan struct{}, 1), ready: make(chan struct{}), tidy: make(chan struct{}, 1), changed: make(chan struct{}, 1),
	}
	m.engine = &engine{cluster: cfg.Cluster, limits: cfg.Limits}
	m.networks = &networks{engine: m.engine, pool: cfg.Subnets, holds: map[service.Key]int{}}
	m.volumes = &volumes{engine: m.engine, dir: cfg.VolumeDir, removeAll: cfg.RemoveAll}
	m.volumes.marks = marks{path: filepath.Join(cfg.Dir, "volumes.json"), byID: map[string]service.VolumeMark{}}
	m.store.load(m.volumes.marks.path, &m.volumes.marks.byID)
	m.leftovers.path = filepath.Join(cfg.Dir, "leftovers.json")
	m.store.load(m.leftovers.path, &m.leftovers.all)
	m.router = &router{m: m, dirty: make(chan struct{}, 1)}
	m.console = &console{m: m}
	m.names = newImageNames(m)
	m.transfers = newTransfers(m)
	m.egress = newEnforcer(m, filepath.Join(cfg.Dir, "egress.json"))
	m.routing = m.store.routing()
	for _, rec := range m.store.records() {
		m.workers[rec.Assignment.ID] = newWorker(m, rec, true)
	}
	return m, nil
}

// Run manages the instances until ctx ends. It does nothing until the host is in an environment.
func (m *Manager) Run(ctx context.Context) error {
	if !m.store.exists() {
		select {
		case <-ctx.Done():
			return nil
		case <-m.needed:
		}
	}
	if m.cfg.Unsupported != nil {
		if err := m.cfg.Unsupported(); err != nil {
			m.cfg.Log.Warn("this host cannot run services", "reason", err)
			return nil
		}
	}
	defer m.engine.close()
	var problem lastError
	for err := m.open(ctx); err != nil; err = m.open(ctx) {
		problem.log(ctx, m.cfg.Log, "cannot start hosting; retrying", err)
		if !retry.Pause(ctx, retryInterval) {
			return nil
		}
	}
	tasks := lifecycle.NewTasks(context.WithoutCancel(ctx))
	m.mu.Lock()
	m.tasks = tasks
	for _, w := range m.workers {
		w.resume()
	}
	m.reconcile()
	for _, w := range m.workers {
		m.start(w)
	}
	m.mu.Unlock()
	close(m.ready)

	var g lifecycle.Group
	if m.cfg.Logs != nil {
		g.Add("log export", m.cfg.Logs.Run)
	}
	g.Add("instances", tasks.Run)
	g.Add("routes", m.router.run)
	g.Add("egress", m.egress.run)
	g.Add("housekeeping", m.housekeep)
	if m.cfg.Ask != nil {
		g.Add("image names", m.keepImageNames)
	}
	if m.cfg.MetricsDir != "" {
		g.Add("metrics", m.measure)
	}
	err := g.Run(ctx)
	if m.cfg.RemoveOnExit != nil && m.cfg.RemoveOnExit() {
		m.removeAll(context.WithoutCancel(ctx))
	}
	return err
}

func (m *Manager) open(ctx context.Context) error {
	owner, err := m.store.open()
	if err != nil {
		return err
	}
	if err := m.engine.open(m.cfg.DockerHost, owner); err != nil {
		return err
	}
	return m.inventory(ctx)
}

// start runs a worker unless it is running. The caller holds mu.
func (m *Manager) start(w *worker) {
	if m.tasks == nil || w.started {
		return
	}
	w.started = m.tasks.Go("instance "+string(w.id), w.run)
	if w.started && m.cfg.Logs != nil {
		m.tasks.Go("output of instance "+string(w.id), w.exportLog)
	}
}

// Set replaces the desired state. It does not block.
func (m *Manager) Set(d *service.Desired) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.desired, m.routing = d, d.Routing
	if m.volumes.marks.merge(d.Marks) {
		signal(m.tidy)
	}
	if len(d.Routing.Environments)+len(d.Assignments)+len(d.DeleteVolumes) > 0 {
		signal(m.needed)
	}
	if m.tasks != nil {
		m.reconcile()
	}
}

// reconcile passes the desired state to the workers. The caller holds mu.
func (m *Manager) reconcile() {
	if m.desired == nil {
		return
	}
	assigned := map[service.InstanceID]bool{}
	for _, a := range m.desired.Assignments {
		assigned[a.ID] = true
		if w := m.workers[a.ID]; w != nil {
			w.assign(a)
			continue
		}
		w := newWorker(m, record{Assignment: a}, true)
		m.workers[a.ID] = w
		m.start(w)
	}
	for id, w := range m.workers {
		if !assigned[id] {
			w.unassign()
		}
	}
	signal(m.router.dirty)
	signal(m.egress.dirty)
	if len(m.desired.DeleteVolumes) > 0 {
		signal(m.tidy)
	}
}

// Dismiss stops instances that were reported and are no longer assigned.
func (m *Manager) Dismiss(ids []service.InstanceID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, id := range ids {
		if w := m.workers[id]; w != nil {
			w.dismiss()
		}
	}
}

// retire forgets a stopped worker unless it is still assigned.
func (m *Manager) retire(w *worker) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if w.isAssigned() {
		return false
	}
	m.store.remove(w.id)
	delete(m.workers, w.id)
	signal(m.names.unused)
	signal(m.tidy)
	signal(m.changed)
	return true
}

// all returns the workers, ordered by ID.
func (m *Manager) all() []*worker {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.SortedFunc(maps.Values(m.workers), func(a, b *worker) int { return cmp.Compare(a.id, b.id) })
}

func (m *Manager) environments() []service.Ingress {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.routing.Environments
}

// Changed receives when Report has changed.
func (m *Manager) Changed() <-chan struct{} { return m.changed }

// Report returns the state of hosting, or nil while there is nothing to report.
func (m *Manager) Report() *service.Report {
	host, known := m.router.host()
	if !known {
		return nil
	}
	r := &service.Report{Host: host, Blocked: m.egress.firewall.Blocked()}
	if host != nil {
		r.Host = new(*host)
		m.departure.describe(r.Host)
	}
	for _, w := range m.all() {
		rec := w.snapshot()
		rec.Status.Routed = rec.Status.State == service.StateHealthy && m.router.routes(w.id)
		r.Instances = append(r.Instances, service.InstanceReport{
			ID: w.id, Key: rec.Assignment.Key, Epoch: rec.Assignment.Epoch, Status: rec.Status, Running: rec.Assignment.Running(),
		})
	}
	// After the instances, so that a prepared instance's volumes are in the same report.
	r.Volumes, r.DeletedVolumes = m.volumes.report()
	return r
}

// Images returns the IDs of the images that instances need.
func (m *Manager) Images() (ids []string) {
	for _, w := range m.all() {
		if id := w.snapshot().ImageID; id != "" {
			ids = append(ids, id)
		}
	}
	return ids
}

// Len returns the number of instances on the host.
func (m *Manager) Len() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.workers)
}

// Movable reports whether the host has a stateless instance that another host could take over.
func (m *Manager) Movable() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, w := range m.workers {
		hosts := slices.DeleteFunc(slices.Clone(m.routing.Proxies), func(p service.Proxy) bool { return !slices.Contains(p.Environments, w.key.Environment) })
		if a := w.snapshot().Assignment; len(hosts) > 1 && len(a.Volumes) == 0 && a.Want != service.WantKeep {
			return true
		}
	}
	return false
}

// awaitReady waits until the engine has been inventoried.
func (m *Manager) awaitReady(ctx context.Context) error {
	if m.cfg.Unsupported != nil {
		if err := m.cfg.Unsupported(); err != nil {
			return ci.Errorf(ci.Unsupported, "this host cannot run services: %w", err)
		}
	}
	select {
	case <-m.ready:
		return nil
	case <-ctx.Done():
		return ci.Errorf(ci.Unavailable, "hosting has not started on this host: %w", context.Cause(ctx))
	}
}

// Attachment places a container in a service's network.
type Attachment struct {
	Network    string
	Gateway    netip.Addr // the host's address in the network
	ExtraHosts []string
}

// Attach returns the network of a service once the proxy serves it. The network
// exists until release is called, and after that while a container uses it.
func (m *Manager) Attach(ctx context.Context, key service.Key, peers []service.Peer) (at Attachment, release func(), err error) {
	signal(m.needed)
	if err := m.awaitReady(ctx); err != nil {
		return at, nil, err
	}
	release = m.networks.hold(key)
	at, err = m.networks.attachment(ctx, key, m.withEndpoints(key, peers))
	if err == nil {
		err = m.egress.admit(ctx, key, false)
	}
	if err == nil {
		err = m.router.publish(ctx)
	}
	if err != nil {
		release()
		return Attachment{}, nil, err
	}
	return at, release, nil
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// lastError keeps a loop from logging the same error repeatedly.
type lastError struct{ text string }

func (l *lastError) log(ctx context.Context, log *slog.Logger, message string, err error) {
	switch {
	case err == nil:
		l.text = ""
	case ctx.Err() == nil && !errors.Is(err, context.Canceled) && err.Error() != l.text:
		l.text = err.Error()
		log.WarnContext(ctx, message, "error", err)
	}
}
