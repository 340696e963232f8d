package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"io/fs"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/shared/base/connlimit"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

const (
	headerTimeout  = 30 * time.Second
	maxHeaderBytes = 256 << 10
	// clientIdle exceeds the idle timeout of common load balancers (Google Cloud: 600 s),
	// so that they close a connection first and never send on one that is closing.
	clientIdle = 620 * time.Second
	// relistenEvery is how often a port that was taken is tried again.
	relistenEvery = time.Second
)

// server carries the traffic.
type server struct {
	dir      string
	setup    setup
	settings *Settings
	identity *identity
	log      *slog.Logger
	tasks    *lifecycle.Tasks
	ready    chan struct{} // closed once the table is loaded; connections wait in the backlog until then

	// Tests replace these.
	hold        time.Duration
	destination func(*net.TCPConn) (netip.AddrPort, error)

	routes   atomic.Pointer[routes]
	cloud    atomic.Pointer[map[string]cloudEntry]
	open     atomic.Int64 // requests and TCP connections
	retiring atomic.Bool

	front, mesh        *httpServer // for the public and containers; for other proxies
	publicTLS, meshTLS *tls.Config
	handshakes         *connlimit.Limiter
	egress             *egress
	flusher            flusher
	permits            permits
	meters             *meters

	httpLog        *log.Logger
	failureLog     *rate.Limiter
	unreachableLog rate.Sometimes

	mu           sync.Mutex
	ports        ports
	listeners    map[string]*net.TCPListener // by address
	inherited    map[string]*net.TCPListener
	listenErrors []string
}

func newServer(ctx context.Context, dir string, logger *slog.Logger) (*server, error) {
	s := &server{
		dir: dir, log: logger, hold: defaultHold, destination: originalDestination, ready: make(chan struct{}),
		handshakes: connlimit.New(maxHandshakes), listeners: map[string]*net.TCPListener{},
		// What net/http logs is mostly clients' failed handshakes and aborted transfers.
		httpLog:    slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
		failureLog: rate.NewLimiter(1, 20), unreachableLog: rate.Sometimes{Interval: time.Minute},
	}
	err := readJSON(dir, setupFile, &s.setup)
	if err != nil {
		return nil, err
	}
	if s.identity, err = loadIdentity(dir); err != nil {
		return nil, err
	}
	s.flusher.waiting = map[*relay]struct{}{}
	s.permits.open = map[*permit]struct{}{}
	s.meters = newMeters(dir)
	s.settings = &s.setup.Settings
	s.routes.Store(&routes{replaced: make(chan struct{})})
	s.cloud.Store(&map[string]cloudEntry{})
	s.egress = newEgress(s.settings.AllowExternal, s.routes.Load)
	s.publicTLS = &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: s.certificate, NextProtos: []string{"h2", "http/1.1"}}
	s.meshTLS = s.identity.tlsConfig(func(f string) bool { return s.routes.Load().proxies[f] != nil }, protoHTTP, protoTCP)
	s.tasks = lifecycle.NewTasks(context.WithoutCancel(ctx))
	s.front, s.mesh = s.newHTTPServer(nil), s.newHTTPServer(meshHTTP2())
	return s, nil
}

// start opens the ports and serves the table on disk. It takes ownership of the inherited listeners.
func (s *server) start(ctx context.Context, inherited map[string]*net.TCPListener) error {
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, unused := range s.inherited {
			_ = unused.Close()
		}
		s.inherited = nil
	}()
	s.mu.Lock()
	s.inherited = inherited
	err := s.listenFixed(ctx)
	s.mu.Unlock()
	if err != nil {
		return err
	}
	if err := s.reload(ctx); err != nil {
		// Only a running proxy is sent a new table.
		s.log.Error("starting without routes", "error", err)
	}
	if err := s.reloadCredentials(); err != nil {
		s.log.Error("starting without cloud credentials", "error", err)
	}
	close(s.ready)
	s.tasks.Go("metrics", s.storeMetrics)
	s.tasks.Go("probes", func(ctx context.Context) { _ = lifecycle.Every(ctx, probeEvery, s.probeHosts) })
	s.tasks.Go("listeners", func(ctx context.Context) {
		_ = lifecycle.Every(ctx, relistenEvery, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			if len(s.listenErrors) > 0 {
				s.syncListeners(ctx)
			}
		})
	})
	return nil
}

// reload puts the table on disk into effect.
func (s *server) reload(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var t table.Table
	if err := readJSON(s.dir, tableFile, &t); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	old := s.routes.Load()
	next := newRoutes(s.setup.Agent, s.identity, &t, old)
	s.routes.Store(next)
	s.permits.revoke(next)
	s.meters.track(next)
	close(old.replaced)
	old.closeUnused(next)
	s.syncListeners(ctx)
	return nil
}

// warnings lists the parts of the table that are not in effect.
func (s *server) warnings() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(slices.Values(slices.Concat(s.routes.Load().warnings, s.listenErrors)))
}

func (s *server) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	s.open.Add(1)
	defer s.open.Add(-1)
	if s.retiring.Load() && !isUpgrade(req) {
		w.Header().Set("Connection", "close") // GOAWAY in HTTP/2
	}
	switch conn := req.Context().Value(connKey{}).(type) {
	case *meshConn:
		s.serveMesh(w, req, conn)
	case *peerConn:
		s.servePeer(w, req, conn)
	default:
		s.servePublic(w, req)
	}
}

func (s *server) logFailure(f *failure) {
	if s.failureLog.Allow() {
		s.log.Warn("a request or connection failed", "error", f.Error())
	}
}

func (s *server) stopAccepting() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.retiring.Store(true)
	for _, l := range s.listeners {
		_ = l.Close()
	}
	clear(s.listeners)
}

// finish lets open requests and connections end, for as long as ctx lasts. During
// linger, clients are asked to reconnect but idle connections stay open: closing one
// would fail a request that is just being sent on it.
func (s *server) finish(ctx context.Context, linger time.Duration) {
	s.stopAccepting()
	retry.Pause(ctx, linger)
	var wg sync.WaitGroup
	wg.Go(func() { _ = s.front.Shutdown(ctx) })
	wg.Go(func() { _ = s.mesh.Shutdown(ctx) })
	wg.Wait()
	_ = poll(ctx, 100*time.Millisecond, func() bool { return s.open.Load() == 0 })
}

// close ends everything immediately.
func (s *server) close() error {
	s.stopAccepting()
	err := s.tasks.Stop()
	_, _ = s.front.Close(), s.mesh.Close()
	s.flushMetrics(time.Now())
	s.routes.Load().closeUnused(&routes{})
	s.egress.unbounded.CloseIdleConnections()
	return err
}

// poll calls done until it returns true or ctx ends.
func poll(ctx context.Context, pause time.Duration, done func() bool) error {
	for !done() {
		if !retry.Pause(ctx, pause) {
			return ctx.Err()
		}
	}
	return nil
}
