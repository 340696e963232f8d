// Package dockerproxy serves a Docker engine on a per-step socket. It labels the objects that the step creates, so
// that all of them can be removed when the attempt ends. It is not a security boundary: a step that can start
// containers on the host's engine can control the host.
package dockerproxy

import (
	"cmp"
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

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/agent/runs/imagelinks"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/base/reverseproxy"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Config configures a Proxy.
type Config struct {
	// Host is the engine's address. It defaults to DOCKER_HOST, then to unix:///var/run/docker.sock.
	Host string
	// Labels are set on every created object. Other labels with the prefix io.slipway. are removed.
	Labels map[string]string
	// CgroupParent is the cgroup of new containers. If empty, the client or the engine chooses.
	CgroupParent string
	// Socket is the path on the host of the socket that is served. A container that
	// mounts /var/run/docker.sock gets it instead; empty leaves such mounts alone.
	Socket string
	Log    *slog.Logger // default: nothing is logged
	// Paths, if set, translates the sources of bind mounts.
	Paths *Paths
	// StepHost is the address of the engine that runs Paths.Container. It has the same default as Host.
	StepHost string
	// Private is set if Host is a private engine.
	Private *Private
	// Job is set if a GitHub Actions job uses the host's engine.
	Job *Job
	// Try is set if a step of `slipway try` uses the host's engine. Like a Job, it has a namespace. It also deletes no image.
	Try bool
	// Interrupted is set if an earlier proxy of the step has died, and with it any request in flight.
	Interrupted bool
	// Undo, if set, learns of changes to the host's images. Debug is the step's attempt if they must be undone.
	Undo  *UndoLog
	Debug ci.AttemptID
	// Names, if set, makes the image names that the step's run has set mean that run's images. Claims must then be
	// the same for all steps that use the engine concurrently.
	Names  *Names
	Claims *Claims
}

// Proxy passes the requests of one step to the engine.
type Proxy struct {
	cfg        Config
	api        *client.Client // for the proxy's own requests
	address    string
	dialEngine func(context.Context) (net.Conn, error)
	// engine never reuses a connection, so no request meets a stale one after an engine restart.
	engine engineapi.Client
	relay  *httputil.ReverseProxy
	images images
	names  *nameTable            // nil without Config.Names
	own    *namespace            // nil without Config.Job and Config.Try
	paths  atomic.Pointer[Paths] // the result of stepPaths
	links  imagelinks.Resolver
	// knownTraits is the result of traits.
	knownTraits atomic.Pointer[engineTraits]
	// unhosted holds the IDs of containers and networks that are known not to belong to a service.
	unhosted sync.Map
	// running is read-locked by each request. Serve write-locks it to wait for all of them.
	running        sync.RWMutex
	ended          atomic.Bool               // End was called
	restart        time.Duration             // restartTime, except in tests
	used           atomic.Bool               // a request has dialed the engine
	lost           atomic.Pointer[time.Time] // when a request last lost the engine
	createGrace    time.Duration
	createTimedOut atomic.Bool // a create request exceeded createGrace
}

func newClient(host string) (*client.Client, error) {
	opts := []client.Opt{client.FromEnv, client.WithAPIVersionNegotiation()}
	if host != "" {
		opts = append(opts, client.WithHost(host))
	}
	return client.NewClientWithOpts(opts...)
}

// New returns a proxy. It does not contact the engine.
func New(cfg Config) (*Proxy, error) {
	// The client interprets DOCKER_HOST and its certificates. The step's requests use only its dialer.
	api, err := newClient(cfg.Host)
	if err != nil {
		return nil, ci.Errorf(ci.Invalid, "cannot serve the Docker engine at %q: %w", cfg.Host, err)
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	p := &Proxy{cfg: cfg, api: api, address: api.DaemonHost(), dialEngine: api.Dialer(), images: images{names: Images{}, named: Images{}}, createGrace: createGrace, restart: restartTime}
	p.names = newNameTable(p)
	p.own = newNamespace(p)
	p.engine = engineapi.New(p.dial)
	p.relay = &httputil.ReverseProxy{
		Rewrite:        toEngine,
		Transport:      p.engine,
		ModifyResponse: p.modifyResponse,
		FlushInterval:  -1, // progress, logs and events are read as they happen
		BufferPool:     &buffers{},
		ErrorHandler:   p.handleEngineError,
		ErrorLog:       slog.NewLogLogger(cfg.Log.Handler(), slog.LevelDebug),
	}
	if cfg.Interrupted {
		now := time.Now()
		p.lost.Store(&now)
	}
	return p, nil
}

func (p *Proxy) modifyResponse(res *http.Response) error {
	p.own.leave(res)
	err := p.filterList(res)
	if err != nil {
		return err
	}
	if p.cfg.Private != nil {
		p.rescuePull(res)
		return cmp.Or(p.syncPorts(res), p.follow(res))
	}
	if p.cfg.Job != nil {
		err = p.syncPorts(res)
		if err != nil {
			return err
		}
	}
	return p.follow(res)
}

// Serve handles requests on l until ctx ends. It then closes l and any open streams, and waits for all requests.
func (p *Proxy) Serve(ctx context.Context, l net.Listener) error {
	defer p.api.Close() // only closes idle connections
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
	if p.createTimedOut.Load() {
		err = errors.Join(err, errCreateTimeout)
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

	buildPrunePath = lazyregexp.New(`^(/v[0-9.]+)?/build/prune$`)
)

// ServeHTTP implements http.Handler.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.running.RLock()
	defer p.running.RUnlock()
	if p.ended.Load() {
		p.refuse(w, r, errEnded)
		return
	}
	// The engine may respond while it is still reading the request, so the proxy must allow that too.
	_ = http.NewResponseController(w).EnableFullDuplex() // HTTP/1.0 has none
	if p.cfg.Private == nil {                            // a private engine has no hosted services
		err := p.guardHosted(r)
		if err == nil {
			err = p.own.enter(r)
		}
		if err != nil {
			p.refuse(w, r, err)
			return
		}
	} else {
		requireConfirmed(r)
	}
	r, x := withExchange(r)
	defer x.end()
	err := p.observeImages(w, r)
	if errors.Is(err, errAnswered) {
		return
	}
	path := r.URL.Path
	create, update := createPath.FindStringSubmatch(path), updatePath.FindStringSubmatch(path)
	switch post := r.Method == http.MethodPost; {
	case err != nil:
		x.fail()
	// These cases precede the Upgrade check, because the engine ignores that header on them.
	case post && create != nil:
		if r.Context().Err() != nil {
			return // canceled: Serve might no longer wait for the object to be created
		}
		var end func()
		r, end = p.detach(r)
		defer end()
		err = p.create(r, create[1], create[2])
	case post && update != nil:
		err = p.update(r, update[1], update[2], update[3])
	case post && buildPath.MatchString(path):
		p.build(r)
	case post && commitPath.MatchString(path):
		p.commit(r)
	case post && prunePath.MatchString(path):
		p.prune(w, r)
		return
	// These prunes would delete only the host's data. The engine would also refuse one while another job's is running.
	case post && p.cfg.Try && buildPrunePath.MatchString(path), post && p.cfg.Job != nil && imagePrunePath.MatchString(path):
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write([]byte("{}\n")) // the client may have disconnected
		return
	case r.Header.Get("Upgrade") != "", post && hijackPath.MatchString(path):
		p.tunnel(w, r)
		return
	default:
		r = p.prepareList(r)
		p.installCA(r)
		err = p.adaptJobRequest(r)
	}
	if err != nil {
		p.refuse(w, r, err)
		return
	}
	reverseproxy.Serve(p.relay, w, r)
}

// toEngine directs a request to the engine and preserves its raw query.
func toEngine(pr *httputil.ProxyRequest) {
	pr.Out.URL.Scheme, pr.Out.URL.Host = "http", "docker"
	pr.Out.URL.RawQuery = pr.In.URL.RawQuery
}

// handleEngineError responds to a request that could not be relayed.
func (p *Proxy) handleEngineError(w http.ResponseWriter, r *http.Request, err error) {
	if r.Context().Err() != nil {
		return // the client disconnected
	}
	if _, ok := asEngineError(err); ok {
		p.refuse(w, r, err)
		return
	}
	p.refuse(w, r, ci.Errorf(ci.Unavailable, "slipway: cannot reach the Docker engine at %s: %w", p.address, err))
}

// refuse writes err in the Docker API's error format.
func (p *Proxy) refuse(w http.ResponseWriter, r *http.Request, err error) {
	p.cfg.Log.Debug("refused a step's Docker request", "method", r.Method, "path", r.URL.Path, "err", err)
	status := http.StatusInternalServerError
	switch a, ok := asEngineError(err); {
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
	// A write error only means that the client disconnected.
	_ = json.NewEncoder(w).Encode(map[string]string{"message": err.Error()})
}

// buffers pools the buffers used to copy bodies.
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
