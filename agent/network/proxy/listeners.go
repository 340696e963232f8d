package proxy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

const (
	// A default port that is taken is replaced by one from this range, which lies
	// below the public TCP ports and the kernel's ephemeral ports.
	firstSparePort, sparePorts = 10000, 10000
	sparePortTries             = 50
	acceptPause                = 50 * time.Millisecond
)

// ports is the content of portsFile.
type ports struct{ HTTP, HTTPS, Mesh int }

type connHandler func(ctx context.Context, conn net.Conn)

func (s *server) address(port int) string {
	host := ""
	if ip := s.settings.Listen; ip.IsValid() && !ip.IsUnspecified() {
		host = ip.String()
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// listen serves an address, with the socket of the previous process if there is one. The caller holds s.mu.
func (s *server) listen(ctx context.Context, address string, freebind bool, handle connHandler) error {
	if s.listeners[address] != nil {
		return fmt.Errorf("listen on %s: %w", address, unix.EADDRINUSE)
	}
	l := s.inherited[address]
	delete(s.inherited, address)
	if l == nil {
		config := net.ListenConfig{}
		config.SetMultipathTCP(false) // older kernels lack SO_ORIGINAL_DST and IP_FREEBIND for it
		if freebind {
			config.Control = setFreebind
		}
		opened, err := config.Listen(ctx, "tcp", address)
		if err != nil {
			return err
		}
		l = opened.(*net.TCPListener)
	}
	s.listeners[address] = l
	s.tasks.Go("listener "+address, func(ctx context.Context) { s.accept(ctx, l, handle) })
	return nil
}

// setFreebind allows listening before Docker has created the bridge, as after a reboot.
func setFreebind(_, _ string, conn syscall.RawConn) (err error) {
	controlErr := conn.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_FREEBIND, 1) })
	return errors.Join(controlErr, err)
}

func (s *server) accept(ctx context.Context, l net.Listener, handle connHandler) {
	select {
	case <-s.ready:
	case <-ctx.Done():
		return
	}
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // such as too many open files
			s.logFailure(&failure{message: "cannot accept a connection", cause: err})
			retry.Pause(ctx, acceptPause)
			continue
		}
		s.open.Add(1)
		if !s.tasks.Go("connection", func(ctx context.Context) {
			defer s.open.Add(-1)
			handle(ctx, conn)
		}) {
			_ = conn.Close()
		}
	}
}

// listenFixed opens the HTTP, HTTPS and mesh ports and records them for the next start.
func (s *server) listenFixed(ctx context.Context) error {
	var before ports
	if err := readJSON(s.dir, portsFile, &before); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Warn("choosing new ports", "error", err)
	}
	for _, p := range []struct {
		key                        string
		configured, before, normal int
		chosen                     *int
		handle                     connHandler
	}{
		{"proxy.http_port", s.settings.HTTPPort, before.HTTP, defaultHTTPPort, &s.ports.HTTP, s.acceptHTTP},
		{"proxy.https_port", s.settings.HTTPSPort, before.HTTPS, defaultHTTPSPort, &s.ports.HTTPS, s.acceptHTTPS},
		{"proxy.mesh_port", s.settings.MeshPort, before.Mesh, defaultMeshPort, &s.ports.Mesh, s.acceptMesh},
	} {
		candidates := []int{p.configured}
		if p.configured == 0 {
			candidates = []int{p.normal}
			if p.before != 0 {
				candidates = []int{p.before, p.normal}
			}
			for range sparePortTries {
				candidates = append(candidates, firstSparePort+rand.IntN(sparePorts))
			}
		}
		var err error
		for _, *p.chosen = range candidates {
			if err = s.listen(ctx, s.address(*p.chosen), false, p.handle); !errors.Is(err, unix.EADDRINUSE) && !errors.Is(err, unix.EACCES) {
				break
			}
		}
		if err != nil {
			return fmt.Errorf("cannot open %s: %w", p.key, err)
		}
		if *p.chosen != candidates[0] {
			s.log.Warn("the port is taken; using another", "setting", p.key, "wanted", candidates[0], "port", *p.chosen)
		}
	}
	if s.ports == before {
		return nil
	}
	return atomicfile.WriteJSON(filepath.Join(s.dir, portsFile), s.ports, 0o600)
}

// syncListeners opens and closes the listeners that depend on the table. The caller holds s.mu.
func (s *server) syncListeners(ctx context.Context) {
	if s.retiring.Load() {
		return
	}
	rs := s.routes.Load()
	wanted := map[string]bool{s.address(s.ports.HTTP): true, s.address(s.ports.HTTPS): true, s.address(s.ports.Mesh): true}
	s.listenErrors = nil
	ensure := func(address, purpose string, freebind bool, handle connHandler) {
		wanted[address] = true
		if s.listeners[address] != nil {
			return
		}
		if err := s.listen(ctx, address, freebind, handle); err != nil {
			s.listenErrors = append(s.listenErrors, fmt.Sprintf("cannot open %s: %v", purpose, err))
		}
	}
	for port, r := range rs.byPort {
		ensure(s.address(port), "the public port of "+r.Key.String(), false, s.acceptPublicTCP)
	}
	for gateway, n := range rs.networks {
		ensure(netip.AddrPortFrom(gateway, peerPort).String(), "the peer port of "+n.Key.String(), true, s.acceptPeer)
	}
	for address, l := range s.listeners {
		if !wanted[address] {
			_ = l.Close()
			delete(s.listeners, address)
		}
	}
}

// httpServer is an http.Server that is handed connections instead of accepting them.
type httpServer struct {
	http.Server
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

type connKey struct{}

func (s *server) newHTTPServer(http2 *http.HTTP2Config) *httpServer {
	h := &httpServer{conns: make(chan net.Conn), closed: make(chan struct{})}
	h.Server = http.Server{
		Handler: s, ErrorLog: s.httpLog, HTTP2: http2, Protocols: new(http.Protocols), DisableGeneralOptionsHandler: true,
		ReadHeaderTimeout: headerTimeout, IdleTimeout: clientIdle, MaxHeaderBytes: maxHeaderBytes,
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			return context.WithValue(ctx, connKey{}, conn)
		},
	}
	h.Protocols.SetHTTP1(true)
	h.Protocols.SetHTTP2(true)
	h.Protocols.SetUnencryptedHTTP2(true)
	s.tasks.Go("http", func(ctx context.Context) {
		h.BaseContext = func(net.Listener) context.Context { return ctx } // also ends upgraded connections
		defer context.AfterFunc(ctx, func() { _ = h.Close() })()
		_ = h.Serve(handedListener{h}) // its listener never fails
	})
	return h
}

func (h *httpServer) serve(conn net.Conn) {
	select {
	case h.conns <- conn:
	case <-h.closed:
		_ = conn.Close()
	}
}

type handedListener struct{ *httpServer }

func (l handedListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l handedListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (handedListener) Addr() net.Addr { return &net.TCPAddr{} }
