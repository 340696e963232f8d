package instance

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/shared/service"
)

// proxyInterval is how often the proxy is asked for its address.
const proxyInterval = 5 * time.Second

// Proxy is the host's traffic proxy. See agent/network/proxy.Client.
type Proxy interface {
	Ensure(ctx context.Context) (service.Host, error)
	Apply(ctx context.Context, t table.Table) error
	Drain(ctx context.Context, id service.InstanceID) error
	Stop(ctx context.Context) error
}

// router keeps the proxy's table current.
type router struct {
	m     *Manager
	dirty chan struct{}

	mu       sync.Mutex // orders the tables
	saved    *service.Routing
	stopped  bool
	routed   atomic.Pointer[[]service.InstanceID]
	reported atomic.Pointer[hostState] // nil before the first attempt to reach the proxy
}

type hostState struct {
	host    service.Host
	running bool
}

func (r *router) host() (host *service.Host, known bool) {
	s := r.reported.Load()
	if s != nil && s.running {
		host = &s.host
	}
	return host, s != nil
}

// wanted reports whether the host needs a proxy.
func (r *router) wanted() bool {
	r.m.mu.Lock()
	defer r.m.mu.Unlock()
	return len(r.m.routing.Environments)+len(r.m.workers)+len(r.m.networks.list()) > 0
}

func (r *router) run(ctx context.Context) error {
	var problem lastError
	for {
		state, err := r.sync(ctx)
		if ctx.Err() != nil {
			return nil
		}
		problem.log(ctx, r.m.cfg.Log, "cannot update the service proxy; retrying", err)
		if old := r.reported.Swap(&state); old == nil || *old != state {
			signal(r.m.changed)
		}
		var again <-chan time.Time
		if err != nil {
			again = time.After(retryInterval)
		} else if state.running {
			again = time.After(proxyInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-r.dirty:
		case <-again:
		}
	}
}

func (r *router) sync(ctx context.Context) (hostState, error) {
	published := r.publish(ctx)
	if !r.wanted() {
		return hostState{}, published
	}
	host, err := r.m.cfg.Proxy.Ensure(ctx)
	if err != nil {
		return hostState{}, err
	}
	return hostState{host, true}, published
}

// publish returns once the proxy uses the current routes, networks and instances.
func (r *router) publish(ctx context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.wanted() {
		if r.stopped {
			return nil
		}
		if err := r.m.cfg.Proxy.Stop(ctx); err != nil {
			return err
		}
		r.stopped = true
		return r.save(service.Routing{})
	}
	r.stopped = false
	r.m.mu.Lock()
	t := table.Table{Routing: r.m.routing, Networks: r.m.networks.list(), Leaving: r.m.departure.leaving.Load()}
	informed := r.m.desired != nil
	r.m.mu.Unlock()
	if !informed && reflect.ValueOf(t.Routing).IsZero() {
		return nil // the stored routes are lost; the proxy keeps its own until a coordinator answers
	}
	for _, w := range r.m.all() {
		if in, ok := w.endpoint(); ok {
			in.Labels = w.labels()
			t.Instances = append(t.Instances, in)
		}
	}
	// Stored first, so that a restarted agent does not give the proxy older routes.
	if err := r.save(t.Routing); err != nil {
		r.m.cfg.Log.WarnContext(ctx, "cannot store the routes of services", "error", err)
	}
	if err := r.m.cfg.Proxy.Apply(ctx, t); err != nil {
		return err
	}
	routed := backends(t)
	if old := r.routed.Swap(&routed); old == nil || !slices.Equal(*old, routed) {
		signal(r.m.changed)
	}
	return nil
}

// DropRoutes makes the proxy stop serving, also after a restart, because the cluster will send this host no further routes.
// The old ones would lead clients to replaced releases and data. Containers, volumes and egress rules stay.
func (m *Manager) DropRoutes(ctx context.Context) error {
	r := m.router
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.wanted() {
		return nil
	}
	m.mu.Lock()
	m.routing = service.Routing{}
	m.mu.Unlock()
	return errors.Join(r.save(service.Routing{}), m.cfg.Proxy.Apply(ctx, table.Table{}))
}

// backends returns the local instances that their routes list.
func backends(t table.Table) (ids []service.InstanceID) {
	for _, in := range t.Instances {
		i, found := slices.BinarySearchFunc(t.Routing.Routes, in.Key, func(r service.Route, k service.Key) int { return r.Key.Compare(k) })
		is := func(b service.Backend) bool { return b.Instance == in.ID }
		if found && (slices.ContainsFunc(t.Routing.Routes[i].Backends, is) || slices.ContainsFunc(t.Routing.Routes[i].Stable, is)) {
			ids = append(ids, in.ID)
		}
	}
	return ids
}

// routes reports whether the proxy sends traffic to an instance.
func (r *router) routes(id service.InstanceID) bool {
	routed := r.routed.Load()
	return routed != nil && slices.Contains(*routed, id)
}

func (r *router) save(routing service.Routing) error {
	if r.saved != nil && reflect.DeepEqual(*r.saved, routing) {
		return nil
	}
	r.saved = &routing
	return r.m.store.saveRouting(routing)
}
