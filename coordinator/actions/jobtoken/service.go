// Package jobtoken serves what a GitHub Actions job can do with its GITHUB_TOKEN: git over HTTP, and a
// table of the forge's REST routes. The token is the job's own and means nothing to a forge. The
// coordinator makes each permitted request with credentials that the job never sees.
package jobtoken

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/actions/jobrouter"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/base/httptransport"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// The limits of one attempt on one coordinator.
const (
	maxConcurrent  = 4
	maxAPIRequests = 1000
)

// Config is what a Service needs.
type Config struct {
	View     func() *state.View
	Proposer state.Proposer
	// Bucket and Root have the uploaded work trees.
	Bucket objectstore.Bucket
	Root   string
	// Credentials returns what a native checkout of the attempt would get, most specific first.
	Credentials func(context.Context, *state.View, *ci.Run, *ci.Attempt) ([]ci.GitCredential, error)
	// Link returns the forge of a linked repository.
	Link func(context.Context, *ci.Repo) (forge.Forge, error)
	// Git returns a client for plain git.
	Git func(forge.Config) (forge.PlainGit, error)
}

// Service is safe for concurrent use.
type Service struct {
	cfg Config

	mu         sync.Mutex
	transports map[string]*http.Transport // by CA certificates
	attempts   map[ci.AttemptID]*usage
	// moved has the URL that each repository's own redirects to, which may be the same.
	moved map[string]string
	// reserved has, by forge and owner, the end of a window in which jobs have used their share of the rate limit.
	reserved map[string]time.Time
}

type usage struct {
	agent       ci.AgentID
	slots       chan struct{}
	apiRequests int
}

// New returns a Service.
func New(cfg Config) *Service {
	return &Service{
		cfg: cfg, transports: map[string]*http.Transport{}, attempts: map[ci.AttemptID]*usage{},
		moved: map[string]string{}, reserved: map[string]time.Time{},
	}
}

// request is a job's request with what the job may do.
type request struct {
	*http.Request
	w     http.ResponseWriter
	job   jobrouter.Job
	view  *state.View
	grant grant
	usage *usage
}

// Mount adds the routes. git's paths start with any owner's name, so they take the root.
func (s *Service) Mount(mux *jobrouter.Mux) {
	handle := func(pattern string, serve func(*request) error) {
		mux.HandleConfirmed(pattern, func(w http.ResponseWriter, r *http.Request, job jobrouter.Job) error {
			v := s.cfg.View()
			u := s.usageOf(v, job.Attempt)
			select {
			case u.slots <- struct{}{}:
				defer func() { <-u.slots }()
			case <-r.Context().Done():
				return ci.Errorf(ci.Unavailable, "the request was canceled: %w", r.Context().Err())
			}
			return serve(&request{Request: r, w: w, job: job, view: v, grant: grantOf(v, job), usage: u})
		})
	}
	const repo = jobendpoint.APIPath + "/repos/{owner}/{name}"
	handle("/", s.serveGit)
	handle("GET "+jobendpoint.GitPath, serveCheckout)
	handle("GET "+jobendpoint.RunActionsPath, s.serveRunActions)
	handle("GET "+repo, s.serveRepository)
	handle("GET "+repo+"/tarball/{ref...}", s.serveTarball)
	for _, rt := range routes {
		for _, method := range rt.methods {
			handle(method+" "+repo+rt.path, func(r *request) error { return s.serveAPI(r, rt) })
		}
	}
	handle("/api/", func(r *request) error {
		return ci.Errorf(ci.Forbidden, "GITHUB_TOKEN cannot be used for %s %s; %s", r.Method, ci.Cut(r.URL.Path, 200), ownTokenHint)
	})
}

const ownTokenHint = "store a token of your own as a secret, and send it to the forge directly"

func (s *Service) usageOf(v *state.View, a *ci.Attempt) *usage {
	s.mu.Lock()
	defer s.mu.Unlock()
	if u := s.attempts[a.ID]; u != nil {
		return u
	}
	for id, u := range s.attempts {
		if !slices.ContainsFunc(v.AttemptsOf(u.agent), func(ref state.AttemptRef) bool { return ref.Attempt == id }) {
			delete(s.attempts, id)
		}
	}
	s.attempts[a.ID] = &usage{agent: a.Agent, slots: make(chan struct{}, maxConcurrent)}
	return s.attempts[a.ID]
}

// transport returns the connections for servers that caCert or the system's roots verify. It follows no redirect.
func (s *Service) transport(caCert string) *http.Transport {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.transports[caCert]; t != nil {
		return t
	}
	t := httptransport.New(&http.Transport{
		Proxy: http.ProxyFromEnvironment, ForceAttemptHTTP2: true,
		IdleConnTimeout: time.Minute, TLSHandshakeTimeout: 10 * time.Second, ResponseHeaderTimeout: 5 * time.Minute,
	})
	if caCert != "" {
		roots, err := x509.SystemCertPool()
		if err != nil {
			roots = x509.NewCertPool()
		}
		roots.AppendCertsFromPEM([]byte(caCert))
		t.TLSClientConfig = &tls.Config{RootCAs: roots}
	}
	s.transports[caCert] = t
	return t
}

// response sends each write immediately, because git shows progress and keeps idle connections alive that way.
type response struct {
	w http.ResponseWriter
	// prefix precedes the first write.
	prefix  string
	started bool
}

// Write implements io.Writer.
func (r *response) Write(p []byte) (int, error) {
	if !r.started && r.prefix != "" {
		_, _ = r.w.Write([]byte(r.prefix)) // the next write fails too
	}
	r.started = true
	n, err := r.w.Write(p)
	_ = http.NewResponseController(r.w).Flush() // so does the next write
	return n, err
}

// finish returns err if it can still be sent. The client detects a body that ends early.
func (r *response) finish(err error) error {
	if r.started {
		return nil
	}
	return err
}
