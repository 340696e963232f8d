package hostprobe

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
)

const (
	// networkDelay keeps the first probe from competing with steps at startup.
	networkDelay = 3 * time.Second
	// networkInterval is the pause between probes. After a failed step or probe, it is networkPause.
	networkInterval = 5 * time.Minute
	networkPause    = 15 * time.Second
	// reachedLife is how long containers are expected to reach a server again. The operator may have closed it to them.
	reachedLife = 24 * time.Hour
	dialTimeout = 2 * time.Second
	// maxBlocked bounds the servers that one round tries from a container, so that a probe ends within checkTimeout.
	maxBlocked = 3
)

// Network compares what containers reach with what their host reaches.
type Network struct {
	// Servers returns the cluster's own servers, as HOST:PORT.
	Servers func() []string
	// FromHost returns a server's IP:PORT if it is on another machine and the host reaches it. See DialRemote.
	FromHost func(ctx context.Context, server string) (address string, ok bool)
	// FromContainer connects from a container on the steps' network.
	FromContainer func(ctx context.Context, address string) (bool, error)
}

// Compare returns the first server that containers reach, or else those that only the host reaches.
// It returns neither if there is no server to compare with.
func (n Network) Compare(ctx context.Context) (reached string, blocked []string, err error) {
	for _, server := range n.Servers() {
		address, ok := n.FromHost(ctx, server)
		if !ok {
			continue
		}
		ok, err = n.FromContainer(ctx, address)
		if err != nil {
			return "", nil, err
		}
		if ok {
			return server, nil, nil
		}
		_, ok = n.FromHost(ctx, server) // the server may have just stopped
		if ok {
			blocked = append(blocked, server)
		}
		if len(blocked) == maxBlocked {
			break
		}
	}
	return "", blocked, ctx.Err()
}

// DialRemote implements Network.FromHost.
func DialRemote(ctx context.Context, server string) (address string, ok bool) {
	dialer := net.Dialer{Timeout: dialTimeout}
	conn, err := dialer.DialContext(ctx, "tcp4", server) // the steps' network has no IPv6
	if err != nil {
		return "", false
	}
	defer conn.Close()
	local := conn.LocalAddr().(*net.TCPAddr)
	remote := conn.RemoteAddr().(*net.TCPAddr)
	return remote.String(), !remote.IP.IsLoopback() && !remote.IP.Equal(local.IP)
}

// NetworkWatch notices that containers lose their network. A firewall may keep containers from the
// cluster's servers on purpose, so only a server that they have reached before counts.
type NetworkWatch struct {
	network Network
	trigger chan struct{} // capacity 1

	mu      sync.Mutex
	reached map[string]time.Time
	fault   error
}

// NewNetworkWatch returns a watch that has not probed yet.
func NewNetworkWatch(n Network) *NetworkWatch {
	return &NetworkWatch{network: n, trigger: make(chan struct{}, 1), reached: map[string]time.Time{}}
}

// Fault returns the latest probe's failure, or nil.
func (w *NetworkWatch) Fault() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.fault
}

// Trigger requests a probe before the interval has passed. It does not block.
func (w *NetworkWatch) Trigger() {
	select {
	case w.trigger <- struct{}{}:
	default: // a probe is due already
	}
}

// Probe tests the network now. If no container can be started, it returns the previous result.
func (w *NetworkWatch) Probe(ctx context.Context) error {
	reached, blocked, err := w.network.Compare(ctx)
	if len(blocked) > 0 && w.Fault() == nil { // a busy host can miss a timeout
		reached, blocked, err = w.network.Compare(ctx)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		return w.fault
	}
	w.fault = nil
	if reached != "" {
		w.reached[reached] = time.Now()
	}
	for _, server := range blocked {
		if time.Since(w.reached[server]) < reachedLife {
			w.fault = fmt.Errorf("its containers no longer reach %s, although the host does; check its firewall and IP forwarding", server)
			w.Trigger() // Run must notice the repair
			break
		}
	}
	return w.fault
}

// Run probes the network until ctx ends.
func (w *NetworkWatch) Run(ctx context.Context) error {
	retry.Pause(ctx, networkDelay)
	for ctx.Err() == nil {
		limited, cancel := context.WithTimeout(ctx, checkTimeout)
		_ = w.Probe(limited) // Fault returns it
		cancel()
		retry.Pause(ctx, networkPause)
		select {
		case <-time.After(networkInterval - networkPause):
		case <-w.trigger:
		case <-ctx.Done():
		}
	}
	return nil
}
