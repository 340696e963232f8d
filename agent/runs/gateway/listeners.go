package gateway

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"net"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/runs/connquota"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// The S3 endpoint prefers ports above Linux's default ephemeral range. While a gateway restarts,
	// the kernel could give an ephemeral port to any outgoing connection.
	firstPort, portCount, portTries = 61000, 4536, 20
	// rebindWait is how long a gateway waits for its previous port. A killed process may close
	// its control socket before its listeners.
	rebindWait = 2 * time.Second
)

// endpoint is one address of the S3 endpoint.
type endpoint struct {
	host string
	addr string // empty if host is not a local address; nothing listens then
	stop context.CancelFunc
}

// listen serves the S3 endpoint on each host in setup. If a host has changed, its old listener stays open for
// the running steps. The caller holds mu.
func (s *Server) listen(ctx context.Context, setup Setup) (map[string]string, error) {
	previous, err := s.layout.loadEndpoints()
	if err != nil {
		s.cfg.Log.Warn("cannot recover the previous addresses of the steps' S3 endpoint", "error", err)
	}
	for executor, host := range setup.Hosts {
		old := s.endpoints[executor]
		if old != nil && old.host == host && old.addr != "" {
			continue
		}
		e, err := s.bind(ctx, executor, host, previous[executor])
		if err != nil {
			return nil, ci.Errorf(ci.Unavailable, "cannot open the S3 endpoint for %s steps on %s: %w", executor, host, err)
		}
		if old != nil {
			s.retired = append(s.retired, old)
		}
		s.endpoints[executor] = e
	}
	addrs := map[string]string{}
	maps.Copy(addrs, previous) // an executor may be missing for now, while its steps run
	for executor, e := range s.endpoints {
		addrs[executor] = e.addr
	}
	if maps.Equal(addrs, previous) {
		return addrs, nil
	}
	return addrs, s.layout.saveEndpoints(addrs)
}

// bind serves the S3 endpoint on host, at the previous address if it is free.
func (s *Server) bind(ctx context.Context, executor, host, previous string) (*endpoint, error) {
	l, err := s.listenAt(ctx, host, previous)
	if errors.Is(err, unix.EADDRNOTAVAIL) {
		return &endpoint{host: host, stop: func() {}}, nil
	}
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background()) //nolint:forbidigo // the listener outlives this call and closes after its attempts
	e := &endpoint{host: host, addr: l.Addr().String(), stop: stop}
	s3 := s.s3
	limited := connquota.Listener(l, connquota.Config{
		Most: maxConns, Peer: containerIP, Type: "application/xml", Text: "<Error><Code>SlowDown</Code><Message>The step has too many connections open.</Message></Error>", Log: s.cfg.Log,
	})
	ok := s.tasks.Go("S3 endpoint "+e.addr, func(taskCtx context.Context) {
		defer context.AfterFunc(taskCtx, stop)()
		if err := s3.Serve(ctx, limited); err != nil {
			s.cfg.Log.Error("the S3 endpoint for steps stopped", "error", err)
			s.forgetEndpoint(executor, e)
		}
	})
	if !ok {
		stop()
		_ = l.Close()
		return nil, errStopping
	}
	return e, nil
}

// containerIP identifies the container that a connection comes from. It returns "" for host processes, which
// cannot be distinguished.
func containerIP(c net.Conn) string {
	from, ok := c.RemoteAddr().(*net.TCPAddr)
	if !ok || from.IP.IsLoopback() {
		return ""
	}
	return from.IP.String()
}

// listenAt listens at the previous address, which running steps know, or else at a free port.
func (s *Server) listenAt(ctx context.Context, host, previous string) (l net.Listener, err error) {
	try := func(address string) bool {
		l, err = net.Listen("tcp", address)
		return !errors.Is(err, unix.EADDRINUSE)
	}
	if h, _, splitErr := net.SplitHostPort(previous); splitErr == nil && h == host {
		// A caller that gives up must not move the endpoint.
		_ = pollUntil(context.WithoutCancel(ctx), rebindWait, func() bool { return try(previous) })
		if err == nil {
			return l, nil
		}
		s.cfg.Log.Warn("the S3 endpoint for steps moves to another port: running steps lose it", "from", previous, "error", err)
	}
	for range portTries {
		if try(net.JoinHostPort(host, strconv.Itoa(firstPort+rand.IntN(portCount)))) {
			return l, err
		}
	}
	return net.Listen("tcp", net.JoinHostPort(host, "0"))
}

// forgetEndpoint removes a failed endpoint, so that Configure reopens it.
func (s *Server) forgetEndpoint(executor string, e *endpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.endpoints[executor] == e {
		delete(s.endpoints, executor)
	}
}

// closeRetired closes the listeners of previous hosts once no attempt is open. The caller holds mu.
func (s *Server) closeRetired() {
	if len(s.attempts) > 0 {
		return
	}
	for _, e := range s.retired {
		e.stop()
	}
	s.retired = nil
}
