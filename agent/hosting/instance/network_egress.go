package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"

	"github.com/slipway-ci/slipway/agent/network/egress"
	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// blockedInterval is how often blocked connections are read.
	blockedInterval = 2 * time.Second
	// verifyInterval is how often the agent checks that a reload of the firewall has not deleted the rules.
	verifyInterval = 10 * time.Second
	// unenforcedLimit is how long containers keep running while their rules cannot be installed.
	unenforcedLimit = 30 * time.Second
	// routeWait is how long a step waits for the route with its rules, which arrives on another stream.
	routeWait = 30 * time.Second
)

// enforcer keeps the egress rules of the service networks as their routes describe them.
type enforcer struct {
	m        *Manager
	firewall *egress.Firewall
	dirty    chan struct{}

	mu      sync.Mutex // held while the firewall changes
	proxies proxyAddresses
	// failing has since when the rules of a service could not be installed. Only run uses it.
	failing map[service.Key]time.Time
}

func newEnforcer(m *Manager, path string) *enforcer {
	run := m.cfg.RunAsRoot
	if run == nil {
		run = func(context.Context, string) error { return errors.New("this agent cannot change the firewall") }
	}
	return &enforcer{m: m, firewall: egress.New(path, run), dirty: make(chan struct{}, 1), failing: map[service.Key]time.Time{}}
}

// limitsOf returns the limits of a service, and whether the host has its route.
func (m *Manager) limitsOf(key service.Key) (_ *service.EgressLimits, routed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	i := slices.IndexFunc(m.routing.Routes, func(r service.Route) bool { return r.Key == key })
	if i < 0 {
		return nil, false
	}
	return m.routing.Routes[i].Egress, true
}

// withEndpoints adds the host names of a service's cloud resources to its peers, so that the proxy carries those connections.
func (m *Manager) withEndpoints(key service.Key, peers []service.Peer) []service.Peer {
	limits, _ := m.limitsOf(key)
	peers = slices.Clone(peers)
	for _, name := range limits.EndpointNames() {
		peers = append(peers, service.Peer{Name: name})
	}
	return peers
}

// AwaitEgress returns once the host knows the egress rules of a service that has some. Attach then enforces them.
func (m *Manager) AwaitEgress(ctx context.Context, key service.Key) error {
	ctx, cancel := context.WithTimeout(ctx, routeWait)
	defer cancel()
	for {
		if limits, _ := m.limitsOf(key); limits != nil {
			return nil
		}
		if !retry.Pause(ctx, 50*time.Millisecond) {
			return ci.Errorf(ci.Unavailable, "this host has not received the egress rules of %s", key)
		}
	}
}

// admit returns nil once a container may start on a service's network. required says that the coordinators expect rules there.
func (e *enforcer) admit(ctx context.Context, key service.Key, required bool) error {
	limits, _ := e.m.limitsOf(key)
	networks := e.m.networks.list()
	i := slices.IndexFunc(networks, func(n table.Network) bool { return n.Key == key })
	switch {
	case required && limits == nil:
		return temporary{errors.New("waiting for the service's egress rules from a coordinator")}
	case i < 0:
		return temporary{errors.New("the service's network was removed")}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if limits != nil {
		e.firewall.Verify(ctx)
		e.proxies.resolved = time.Time{} // a new network gives the host another address
	}
	return e.apply(ctx, networks[i])
}

// apply installs or removes the rules of a network. Without a route, it keeps what the kernel has. The caller holds mu.
func (e *enforcer) apply(ctx context.Context, network table.Network) error {
	limits, routed := e.m.limitsOf(network.Key)
	switch {
	case !routed:
		return nil
	case limits == nil:
		return e.firewall.Remove(ctx, network.Subnet)
	}
	rules := e.describe(network, limits)
	rules.Proxies = e.proxies.get(ctx)
	return e.firewall.Install(ctx, rules)
}

func (e *enforcer) describe(network table.Network, limits *service.EgressLimits) *egress.Network {
	n := &egress.Network{Key: network.Key, Subnet: network.Subnet, Own: limits.Own, Open: egress.Resolvers()}
	endpoints := slices.Clone(limits.Endpoints)
	if e.m.cfg.StepEndpoint != nil {
		endpoints = append(endpoints, e.m.cfg.StepEndpoint())
	}
	for _, endpoint := range endpoints {
		to, err := netip.ParseAddrPort(endpoint)
		if err == nil { // the proxy serves those with a name
			n.Open = append(n.Open, service.Destination("tcp", to.Addr().String(), to.Port()))
		}
	}
	for _, bound := range limits.Bounds {
		n.Bounds = append(n.Bounds, bound.Egress)
	}
	for _, number := range slices.Sorted(maps.Keys(limits.Earlier)) {
		containers := egress.Containers{Own: limits.Earlier[number]}
		for _, w := range e.m.all() {
			in, _ := w.endpoint()
			if w.key == network.Key && in.IP.IsValid() && w.snapshot().Assignment.Deployment == number {
				containers.Addresses = append(containers.Addresses, in.IP)
			}
		}
		n.Earlier = append(n.Earlier, containers)
	}
	return n
}

func (e *enforcer) run(ctx context.Context) error {
	var installing, stopping lastError
	var verified time.Time
	for {
		verify := time.Since(verified) >= verifyInterval
		if verify {
			verified = time.Now()
		}
		installing.log(ctx, e.m.cfg.Log, "cannot enforce egress rules; retrying", e.sync(ctx, verify))
		stopping.log(ctx, e.m.cfg.Log, "cannot stop the containers whose egress rules are not in effect", e.stopUnenforced(ctx))
		select {
		case <-ctx.Done():
			return nil
		case <-e.dirty:
		case <-time.After(blockedInterval):
		}
	}
}

// sync brings all networks up to date, and reports what they have blocked.
func (e *enforcer) sync(ctx context.Context, verify bool) (problems error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.firewall.Collect() {
		e.logBlockedProxy()
		signal(e.m.changed)
	}
	if verify && !e.firewall.Verify(ctx) && ctx.Err() == nil {
		e.m.cfg.Log.Warn("egress rules are missing from the firewall, as after its reload; installing them again")
	}
	networks := e.m.networks.list()
	failing := map[service.Key]time.Time{}
	for _, network := range networks {
		err := e.apply(ctx, network)
		problems = errors.Join(problems, err)
		if limits, _ := e.m.limitsOf(network.Key); err != nil && limits != nil {
			failing[network.Key] = cmp.Or(e.failing[network.Key], time.Now())
		}
	}
	e.failing = failing
	for _, subnet := range e.firewall.Subnets() {
		if !slices.ContainsFunc(networks, func(n table.Network) bool { return n.Subnet == subnet }) {
			problems = errors.Join(problems, e.firewall.Remove(ctx, subnet))
		}
	}
	return problems
}

// stopUnenforced kills every container, also that of a step, on a network whose rules have failed for too long.
// Its worker sees an exit, and cannot start it again without the rules.
func (e *enforcer) stopUnenforced(ctx context.Context) (problems error) {
	for key, since := range e.failing {
		if time.Since(since) > unenforcedLimit {
			problems = errors.Join(problems, e.m.engine.killOnNetwork(ctx, key))
		}
	}
	return problems
}

func (e *engine) killOnNetwork(ctx context.Context, key service.Key) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	running, err := e.api.ContainerList(ctx, container.ListOptions{Filters: filters.NewArgs(filters.Arg("network", e.networkName(key)))})
	for _, c := range running {
		err = errors.Join(err, e.api.ContainerKill(ctx, c.ID, "KILL"))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	return nil
}
