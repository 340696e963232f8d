// Package registryproxy is the agent's loopback endpoint of the cluster's registry. Docker engines
// accept plain HTTP on loopback, so they need no certificate and no configuration. The endpoint
// checks a login that the agent has issued, and forwards the request to a coordinator over mutual TLS.
// It serves the job endpoint of GitHub Actions jobs in the same way.
package registryproxy

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	mathrand "math/rand/v2"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

const (
	// The port is below the kernel's ephemeral range, so that no outgoing connection takes it
	// while the agent restarts.
	firstPort, portCount = 12_000, 6_000
	portTries            = 50
	keySize              = 32
)

// Config configures an Endpoint.
type Config struct {
	// File keeps the port and the key of the logins across restarts.
	File string
	// JobDir, if set, receives the socket of the job endpoint, which also serves the registry to builders.
	JobDir string
	// Coordinators returns the node addresses, in order of preference.
	Coordinators func() []string
	TLS          func() *tls.Config
	Log          *slog.Logger
	// Store follows presigned links to layers. Without it, they come through a coordinator.
	Store *http.Client
	// HasHubMirror reports whether the host's engine has its own mirror of Docker Hub, which takes
	// precedence over the cluster's. It may be nil.
	HasHubMirror func(context.Context) bool
	// Ask makes a builder's calls about the tags of its run. It may be nil.
	Ask orders.Ask
}

// saved is the content of Config.File.
type saved struct {
	Port int
	Key  []byte
}

// Endpoint serves the registry on a loopback port.
type Endpoint struct {
	key      []byte
	listener net.Listener
	runners  net.Listener // nil without the job endpoint's socket
	server   *http.Server
	upstream *upstream
	layers   *directLayers

	hasHubMirror func(context.Context) bool
}

// Open listens on the saved port, or on a new one if that is taken.
func Open(cfg Config) (*Endpoint, error) {
	var s saved
	data, err := os.ReadFile(cfg.File)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot read the settings of the registry endpoint: %w", err)
	}
	if json.Unmarshal(data, &s) != nil || len(s.Key) != keySize {
		s = saved{Key: make([]byte, keySize)}
		_, _ = rand.Read(s.Key) // never fails
	}
	listener, port, err := listen(s.Port)
	if err != nil {
		return nil, fmt.Errorf("cannot listen for the registry endpoint: %w", err)
	}
	if port != s.Port {
		if s.Port != 0 {
			cfg.Log.Warn("the port of the registry endpoint is taken; running builds cannot push", "old", s.Port, "new", port)
		}
		s.Port = port
		data, _ = json.Marshal(s) // cannot fail for this type
		if err := atomicfile.Write(cfg.File, data, 0o600); err != nil {
			// An agent must start on a full disk, to free space.
			cfg.Log.Warn("cannot save the settings of the registry endpoint; builds will not survive a restart", "error", err)
		}
	}
	e := &Endpoint{key: s.Key, listener: listener, upstream: newUpstream(cfg), hasHubMirror: cfg.HasHubMirror}
	e.layers = &directLayers{coordinators: e.upstream, store: cfg.Store, log: cfg.Log}
	if cfg.JobDir != "" {
		if e.runners, err = listenForRunners(cfg.JobDir); err != nil {
			cfg.Log.Warn("cannot open the socket of the job endpoint; builds and GitHub Actions jobs cannot run on this agent", "error", err)
		}
	}
	images, jobs := e.handler(cfg.Log), e.jobHandler(cfg.Log)
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		call, aboutTags := tagCall(r)
		switch {
		case forJob(r):
			jobs.ServeHTTP(w, r)
		case aboutTags && cfg.Ask != nil:
			e.serveTags(w, r, call, cfg.Ask)
		default:
			images.ServeHTTP(w, r)
		}
	})
	e.server = &http.Server{
		Handler: handler, ReadHeaderTimeout: 30 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 64 << 10,
		ErrorLog: slog.NewLogLogger(cfg.Log.Handler(), slog.LevelDebug),
	}
	return e, nil
}

func listen(preferred int) (l net.Listener, port int, err error) {
	port = preferred
	for try := range portTries {
		if try > 0 || port == 0 {
			port = firstPort + mathrand.IntN(portCount)
		}
		if l, err = net.Listen("tcp4", "127.0.0.1:"+strconv.Itoa(port)); err == nil {
			break
		}
	}
	return l, port, err
}

// Addr returns the endpoint's address, which is also its name in image references.
func (e *Endpoint) Addr() string { return e.listener.Addr().String() }

// ServesJobs reports whether the job endpoint's socket is open.
func (e *Endpoint) ServesJobs() bool { return e.runners != nil }

// Run serves until ctx ends or the endpoint is closed.
func (e *Endpoint) Run(ctx context.Context) error {
	defer context.AfterFunc(ctx, e.Close)()
	var g errgroup.Group
	for _, l := range []net.Listener{e.listener, e.runners} {
		if l != nil {
			g.Go(func() error { return e.server.Serve(l) })
		}
	}
	if err := g.Wait(); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("cannot serve the registry endpoint: %w", err)
	}
	return nil
}

// Close releases the port and aborts all transfers.
func (e *Endpoint) Close() {
	_, _ = e.server.Close(), e.listener.Close() // the listener may be closed already
	if e.runners != nil {
		_ = e.runners.Close()
	}
	e.upstream.transport.CloseIdleConnections()
}

// subjectHeaders maps the kinds of user names to the header that names the subject to a coordinator.
var subjectHeaders = map[string]string{"attempt": ci.HeaderRegistryAttempt, "tenant": ci.HeaderRegistryTenant, "transfer": runimage.TransferHeader}

// Access is the right of one attempt, or of one tenant's services, to use the endpoint.
type Access struct {
	endpoint *Endpoint
	kind, id string
}

// ForAttempt returns an attempt's access. Coordinators honor it only while the attempt runs on this agent.
func (e *Endpoint) ForAttempt(id ci.AttemptID) Access { return Access{e, "attempt", string(id)} }

// ForTenant returns the access with which the agent pulls the images of a tenant's services.
func (e *Endpoint) ForTenant(id ci.TenantID) Access { return Access{e, "tenant", string(id)} }

// ForTransfer returns the access with which the agent moves the images of a run to and from other hosts.
func (e *Endpoint) ForTransfer(id ci.RunID) Access { return Access{e, "transfer", string(id)} }

// Login returns the Basic credentials, which stay the same across restarts.
func (a Access) Login() ci.RegistryLogin {
	user := a.kind + "." + a.id
	mac := hmac.New(sha256.New, a.endpoint.key)
	mac.Write([]byte(user))
	return ci.RegistryLogin{Registry: a.endpoint.Addr(), Username: user, Password: hex.EncodeToString(mac.Sum(nil))}
}

func (e *Endpoint) authenticate(r *http.Request) (Access, bool) {
	user, password, _ := r.BasicAuth()
	kind, id, _ := strings.Cut(user, ".")
	a := Access{e, kind, id}
	return a, subjectHeaders[kind] != "" && hmac.Equal([]byte(password), []byte(a.Login().Password))
}
