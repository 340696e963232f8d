// Package dockerproxy serves the host's Docker engine on a socket of one step.
// It labels what is created there, so that all of it is found when the attempt
// ends; everything else passes untouched. It is tenant hygiene, no barrier: a
// step that may start containers may have the host.
package dockerproxy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"regexp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/docker/docker/client"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Config is what a proxy needs.
type Config struct {
	// Host is the engine's address, such as unix:///var/run/docker.sock; default
	// is what DOCKER_HOST says, and that socket.
	Host string
	// Labels are forced on what is created; others of the same prefix,
	// io.slipway., are taken away.
	Labels map[string]string
	// CgroupParent is the control group that containers are created in; empty
	// leaves it to the engine, or to who asks.
	CgroupParent string
	// Socket is the path on the host of the socket that is served. A container that
	// mounts /var/run/docker.sock gets it instead; empty leaves such mounts alone.
	Socket string
	Log    *slog.Logger // default: nothing is logged
	// Private is set if Host is a private engine.
	Private *Private
	// Job is set if a GitHub Actions job uses the host's engine.
	Job *Job
	// Interrupted is set if an earlier proxy of the step has died, and with it any request in flight.
	Interrupted bool
	// Undo, if set, learns of changes to the host's images. Debug is the step's attempt if they must be undone.
	Undo  *UndoLog
	Debug ci.AttemptID
}

// Proxy passes the requests of one step to the engine.
type Proxy struct {
	cfg     Config
	api     *client.Client // for what is not the step's to ask
	address string
	reach   func(context.Context) (net.Conn, error)
	// engine uses each connection once: an engine that was restarted is met by the
	// next request as if nothing had been.
	engine *http.Transport
	relay  *httputil.ReverseProxy
	images images
	// unhosted holds the IDs of containers and networks that are known not to belong to a service.
	unhosted sync.Map
	// running is held for reading by each request, and for writing by who waits
	// for the last one.
	running  sync.RWMutex
	ended    atomic.Bool               // by End
	restart  time.Duration             // restartTime
	used     atomic.Bool               // by a request
	lost     atomic.Pointer[time.Time] // when the engine went away under a request last
	patience time.Duration
	late     atomic.Bool // the engine has used it up
}

func newClient(host string) (*client.Client, error) {
	opts := []client.Opt{client.FromEnv, client.WithAPIVersionNegotiation()}
	if host != "" {
		opts = append(opts, client.WithHost(host))
	}
	return client.NewClientWithOpts(opts...)
}

// New makes a proxy; it does not speak to the engine yet.
func New(cfg Config) (*Proxy, error) {
	// The client knows how DOCKER_HOST and its certificates are meant; for the step it only dials.
	api, err := newClient(cfg.Host)
	if err != nil {
		return nil, ci.Errorf(ci.Invalid, "cannot serve the Docker engine at %q: %w", cfg.Host, err)
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	p := &Proxy{cfg: cfg, api: api, address: api.DaemonHost(), reach: api.Dialer(), images: images{names: Images{}, named: Images{}}, patience: patience, restart: restartTime}
	p.engine = &http.Transport{
		DialContext:        func(ctx context.Context, _, _ string) (net.Conn, error) { return p.dial(ctx) },
		DisableKeepAlives:  true,
		DisableCompression: true,
	}
	p.relay = &httputil.ReverseProxy{
		Rewrite:        toEngine,
		Transport:      p.engine,
		ModifyResponse: p.modifyResponse,
		FlushInterval:  -1, // progress, logs and events are read as they happen
		BufferPool:     &buffers{},
		ErrorHandler:   p.failed,
		ErrorLog:       slog.NewLogLogger(cfg.Log.Handler(), slog.LevelDebug),
	}
	if cfg.Interrupted {
		now := time.Now()
		p.lost.Store(&now)
	}
	return p, nil
}

func (p *Proxy) modifyResponse(res *http.Response) error {
	if p.cfg.Private != nil {
		p.rescuePull(res)
		return p.syncPorts(res) // the tenant controls the engine, so its answers are never buffered
	}
	if p.cfg.Job != nil {
		err := p.syncPorts(res)
		if err != nil {
			return err
		}
	}
	watchOf(res.Request.Context()).follow(res)
	return errors.Join(hideHosted(res), p.noteLoaded(res))
}

// Serve answers on l until ctx ends, then closes it and cuts what still streams.
func (p *Proxy) Serve(ctx context.Context, l net.Listener) error {
	ctx, cancel := context.WithCancel(ctx)
	srv := &http.Server{
		Handler:     p,
		BaseContext: func(net.Listener) context.Context { return ctx },
		ErrorLog:    slog.NewLogLogger(p.cfg.Log.Handler(), slog.LevelDebug),
	}
	defer context.AfterFunc(ctx, func() {
		if err := srv.Close(); err != nil {
			p.cfg.Log.Debug("cannot close a step's Docker socket", "err", err)
		}
	})()
	err := srv.Serve(l)
	cancel()
	err = errors.Join(ignoreClosed(err), ignoreClosed(srv.Close()))
	p.running.Lock() // until the last request has ended
	defer p.running.Unlock()
	if p.late.Load() {
		err = errors.Join(err, errLate)
	}
	return err
}

func ignoreClosed(err error) error {
	if err == nil || errors.Is(err, http.ErrServerClosed) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return fmt.Errorf("cannot serve a step's Docker socket: %w", err)
}

var (
	// The engine's router looks at the decoded path, too.
	createPath = regexp.MustCompile(`^(/v[0-9.]+)?/(containers|networks|volumes|services|secrets|configs)/create$`)
	updatePath = regexp.MustCompile(`^(/v[0-9.]+)?/(services|secrets|configs)/([^/]+)/update$`)
	buildPath  = regexp.MustCompile(`^(/v[0-9.]+)?/build$`)
	commitPath = regexp.MustCompile(`^(/v[0-9.]+)?/commit$`)
	hijackPath = regexp.MustCompile(`^(/v[0-9.]+)?/(containers/[^/]+/attach|exec/[^/]+/start)$`)
)

// ServeHTTP implements http.Handler.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.running.RLock()
	defer p.running.RUnlock()
	if p.ended.Load() {
		p.refuse(w, r, errEnded)
		return
	}
	// An engine may answer while it still reads, and so may we.
	_ = http.NewResponseController(w).EnableFullDuplex() // HTTP/1.0 has none
	if p.cfg.Private == nil {                            // a private engine has neither hosted services nor the host's images
		err := p.guardHosted(r)
		if err == nil {
			r, err = p.watchImages(r)
		}
		if err != nil {
			p.refuse(w, r, err)
			return
		}
		defer watchOf(r.Context()).finish(r.Context())
		p.noteNamed(r)
	} else {
		requireConfirmed(r)
	}
	path := r.URL.Path
	create, update := createPath.FindStringSubmatch(path), updatePath.FindStringSubmatch(path)
	var err error
	switch post := r.Method == http.MethodPost; {
	// First: the engine cares for Upgrade only where there is something to upgrade.
	case post && create != nil:
		if r.Context().Err() != nil {
			return // nobody waits any more until it is created
		}
		var end func()
		r, end = p.outlast(r)
		defer end()
		err = p.create(r, create[1], create[2])
	case post && update != nil:
		err = p.update(r, update[1], update[2], update[3])
	case post && buildPath.MatchString(path):
		p.build(r)
	case post && commitPath.MatchString(path):
		p.commit(r)
	case r.Header.Get("Upgrade") != "", post && hijackPath.MatchString(path):
		p.tunnel(w, r)
		return
	default:
		p.installCA(r)
		err = p.adaptJobRequest(r)
	}
	if err != nil {
		p.refuse(w, r, err)
		return
	}
	p.relay.ServeHTTP(w, r)
}

// toEngine passes a request as it came.
func toEngine(pr *httputil.ProxyRequest) {
	pr.Out.URL.Scheme, pr.Out.URL.Host = "http", "docker"
	pr.Out.URL.RawQuery = pr.In.URL.RawQuery
}

// failed answers when the engine did not.
func (p *Proxy) failed(w http.ResponseWriter, r *http.Request, err error) {
	if r.Context().Err() != nil {
		return // the client has gone
	}
	if _, ok := asAnswered(err); ok {
		p.refuse(w, r, err)
		return
	}
	p.refuse(w, r, ci.Errorf(ci.Unavailable, "slipway: cannot reach the Docker engine at %s: %w", p.address, err))
}

// refuse answers an error in the engine's form.
func (p *Proxy) refuse(w http.ResponseWriter, r *http.Request, err error) {
	p.cfg.Log.Debug("refused a step's Docker request", "method", r.Method, "path", r.URL.Path, "err", err)
	status := http.StatusInternalServerError
	switch a, ok := asAnswered(err); {
	case ok:
		status = a.status
	case ci.KindOf(err) == ci.Invalid:
		status = http.StatusBadRequest
	case ci.KindOf(err) == ci.Unavailable:
		status = http.StatusServiceUnavailable
	}
	// What is left of the body is not read.
	w.Header().Set("Connection", "close")
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	// A client that does not read its answer needs none.
	_ = json.NewEncoder(w).Encode(map[string]string{"message": err.Error()})
}

// buffers lends what bodies are copied through.
type buffers struct{ pool sync.Pool }

// Get implements httputil.BufferPool.
func (b *buffers) Get() []byte {
	if p, ok := b.pool.Get().(*[]byte); ok {
		return *p
	}
	return make([]byte, 32<<10)
}

// Put implements httputil.BufferPool.
func (b *buffers) Put(p []byte) { b.pool.Put(&p) }
