package proxy

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	dialTimeout = 2 * time.Second
	// instanceIdle is below the keep-alive timeout of common servers (Gunicorn: 2 s),
	// so that an instance does not close a connection just as a request is sent on it.
	instanceIdle = 1500 * time.Millisecond
	// instanceCooldown is how long an instance is avoided after a failed connection.
	instanceCooldown = 2 * time.Second
	maxIdleConns     = 1024
	// maxPause ends a pause that the agent does not, because it has died. It is above the agent's limit, and below tunnelTimeout.
	maxPause = 8 * time.Second
)

// instance is a local container and the count of requests and connections open to it.
type instance struct {
	id      service.InstanceID
	key     service.Key
	address string
	tcp     bool
	meter   meter
	transports

	mu        sync.Mutex
	labels    table.Labels
	open      int
	unhealthy bool
	draining  bool
	drained   bool          // takes nothing more
	idle      chan struct{} // non-nil while drain waits
	failedAt  time.Time
	pause     *pause // nil unless the table says Paused
}

// pause is a time in which an instance answers nothing.
type pause struct {
	until   time.Time
	resumed chan struct{}
}

// transports are the connection pools to one instance or host.
type transports struct {
	http1 *http.Transport
	http2 *http.Transport // nil if it speaks only HTTP/1.1
}

type dialFunc func(ctx context.Context) (net.Conn, error)

func newTransport(dial dialFunc, idle time.Duration, http2 bool) *http.Transport {
	t := &http.Transport{
		DialContext:         func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
		MaxIdleConnsPerHost: maxIdleConns, IdleConnTimeout: idle, DisableCompression: true,
		MaxResponseHeaderBytes: maxHeaderBytes, Protocols: new(http.Protocols),
	}
	t.Protocols.SetHTTP1(!http2)
	t.Protocols.SetUnencryptedHTTP2(http2)
	return t
}

func (t transports) RoundTrip(req *http.Request) (*http.Response, error) {
	if t.http2 == nil || isUpgrade(req) {
		return t.http1.RoundTrip(req)
	}
	return t.http2.RoundTrip(req)
}

func (t transports) closeIdle() {
	t.http1.CloseIdleConnections()
	if t.http2 != nil {
		t.http2.CloseIdleConnections()
	}
}

func instanceAddress(spec table.Instance) string {
	return netip.AddrPortFrom(spec.IP, uint16(spec.Port)).String()
}

func newInstance(spec table.Instance) *instance {
	in := &instance{id: spec.ID, key: spec.Key, address: instanceAddress(spec), tcp: spec.Protocol == service.ProtocolTCP}
	in.http1 = newTransport(func(ctx context.Context) (net.Conn, error) { return newBackendConn(in.dial(ctx)) }, instanceIdle, false)
	if spec.Protocol == service.ProtocolHTTP2 {
		in.http2 = newTransport(in.dial, instanceIdle, true)
	}
	return in
}

func (in *instance) update(spec table.Instance) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.unhealthy, in.draining, in.labels = spec.Unhealthy, spec.Draining, spec.Labels
	in.drained = in.drained && in.draining
	switch {
	case spec.Paused && in.pause == nil:
		in.pause = &pause{until: time.Now().Add(maxPause), resumed: make(chan struct{})}
	case !spec.Paused && in.pause != nil:
		close(in.pause.resumed)
		in.pause = nil
	}
}

// awaitResume waits while the instance is paused. Its listen queue would overflow meanwhile, and it
// would wake up to close the idle connection on which a request has just arrived.
func (in *instance) awaitResume(ctx context.Context) {
	in.mu.Lock()
	p := in.pause
	in.mu.Unlock()
	if p == nil {
		return
	}
	select {
	case <-p.resumed:
	case <-time.After(time.Until(p.until)):
	case <-ctx.Done():
	}
}

// describe returns the series of the instance's metrics, and the number of open requests and connections.
func (in *instance) describe() (series telemetry.Series, open int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.labels.Series(in.key, in.id), in.open
}

func (in *instance) dial(ctx context.Context) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", in.address)
	if err == nil {
		return conn, nil
	}
	if ctx.Err() == nil {
		in.mu.Lock()
		in.failedAt = time.Now()
		in.mu.Unlock()
	}
	return nil, &failure{kind: undelivered, message: "cannot connect to an instance of " + in.key.String(), cause: err}
}

// acquire counts a request or connection if the instance can take it. As a last
// resort that includes an instance that is draining or seems unhealthy.
func (in *instance) acquire(lastResort bool) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	avoid := in.unhealthy || in.draining || !in.failedAt.IsZero() && time.Since(in.failedAt) < instanceCooldown
	if in.drained || avoid && !lastResort {
		return false
	}
	in.open++
	return true
}

func (in *instance) release() {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.open--; in.open == 0 && in.idle != nil {
		close(in.idle)
		in.idle, in.drained = nil, in.draining
	}
}

// drain returns once nothing is open. The instance takes nothing from then on.
func (in *instance) drain(ctx context.Context) error {
	in.mu.Lock()
	if !in.draining {
		in.mu.Unlock()
		return ci.Errorf(ci.Invalid, "cannot drain instance %s: the table does not mark it as draining", in.id)
	}
	if in.open == 0 {
		in.drained = true
	} else if in.idle == nil {
		in.idle = make(chan struct{})
	}
	idle := in.idle
	in.mu.Unlock()
	if idle != nil {
		select {
		case <-idle:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	in.closeIdle()
	return nil
}
