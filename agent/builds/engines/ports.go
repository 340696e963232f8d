package engines

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"sync"
)

// maxPorts bounds the published ports of one attempt.
const maxPorts = 1024

var localhost = netip.MustParseAddr("127.0.0.1")

// port is a published port.
type port struct {
	network string
	number  uint16
}

// listedContainer is an element of the engine's list of containers.
type listedContainer struct {
	Ports []struct {
		IP         string
		PublicPort uint16
		Type       string
	}
}

// published returns the address in the engine of each port that the containers publish.
func published(containers []listedContainer) map[port]netip.Addr {
	all := map[port]netip.Addr{}
	for _, c := range containers {
		for _, p := range c.Ports {
			addr, err := netip.ParseAddr(p.IP)
			if err != nil || p.PublicPort == 0 || p.Type != "tcp" && p.Type != "udp" {
				continue
			}
			if addr.IsUnspecified() {
				addr = localhost
			}
			if key := (port{p.Type, p.PublicPort}); addr.Is4() || !all[key].IsValid() {
				all[key] = addr
			}
		}
	}
	return all
}

// forwarder makes the ports that an attempt's containers publish answer on the step's localhost.
type forwarder struct {
	k       *keeper
	attempt Attempt

	mu     sync.Mutex
	closed bool
	used   bool // a port has been published
	open   map[port]io.Closer
	// refused holds the ports whose failure the step has been told of. They are retried silently.
	refused map[port]bool
}

// sync opens and closes listeners until they match the running containers. With toStep, the
// step receives the error.
func (f *forwarder) sync(ctx context.Context, toStep bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return nil
	}
	var containers []listedContainer
	list := "/containers/json?" + byLabel(f.attempt.Label)
	if err := call(ctx, f.k.cfg.Paths.docker(), http.MethodGet, list, nil, &containers); err != nil {
		return err
	}
	want := published(containers)
	if len(want) > maxPorts {
		return fmt.Errorf("the step's containers publish %d ports; the maximum is %d", len(want), maxPorts)
	}
	for p := range f.open {
		if !want[p].IsValid() {
			f.drop(p)
		}
	}
	maps.DeleteFunc(f.refused, func(p port, _ bool) bool { return !want[p].IsValid() })
	if len(want) == len(f.open) {
		return nil
	}
	f.used = true
	step, err := f.stepNetwork(ctx)
	if err != nil {
		return fmt.Errorf("cannot find the step's network: %w", err)
	}
	defer step.close()
	if step.is(f.k.net) {
		f.closed = true // the ports are on the step's localhost already
		return nil
	}
	for p, addr := range want {
		if f.open[p] != nil {
			continue
		}
		if failed := f.forward(step, p, addr); failed != nil && !f.refused[p] {
			err, f.refused[p] = errors.Join(err, failed), toStep
		}
	}
	return err
}

func (f *forwarder) forward(step netns, p port, addr netip.Addr) error {
	at := func(addr netip.Addr) string { return netip.AddrPortFrom(addr, p.number).String() }
	r := route{network: p.network, from: step, listen: ":" + strconv.Itoa(int(p.number)), to: f.k.net, target: fixed(at(addr))}
	if f.attempt.Container == "" {
		r.listen = at(localhost) // a process shares the host's network
	}
	listener, err := f.k.relays.start(r)
	if err != nil {
		return fmt.Errorf("cannot publish port %d/%s on the step's localhost: %w", p.number, p.network, err)
	}
	f.open[p] = listener
	return nil
}

func (f *forwarder) stepNetwork(ctx context.Context) (netns, error) {
	if f.attempt.Container == "" {
		return netns{}, nil
	}
	var c struct{ State struct{ Pid int } }
	if err := call(ctx, f.k.cfg.HostSocket, http.MethodGet, "/containers/"+f.attempt.Container+"/json", nil, &c); err != nil {
		return netns{}, err
	}
	file, err := namespaceOf(c.State.Pid, "net")
	return netns{file}, err
}

// active reports whether ports can change without a request: a container exits or restarts.
func (f *forwarder) active() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.used
}

func (f *forwarder) drop(p port) {
	_ = f.open[p].Close()
	delete(f.open, p)
}

func (f *forwarder) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	for p := range f.open {
		f.drop(p)
	}
}

// byLabel is the query that selects objects with a label, or all objects for "".
func byLabel(label string) string {
	if label == "" {
		return ""
	}
	return "filters=" + url.QueryEscape(fmt.Sprintf(`{"label":[%q]}`, label))
}
