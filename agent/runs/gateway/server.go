package gateway

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/builds/dockerproxy"
	"github.com/slipway-ci/slipway/agent/runs/gateway/s3gate"
	"github.com/slipway-ci/slipway/agent/runs/gateway/stepapi"
	"github.com/slipway-ci/slipway/agent/runs/toolserver"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// dockerName is the name of the Docker socket in an attempt's directory.
const dockerName = "docker.sock"

// storeRetryTimeout is how long a step's request waits for an unavailable store. It is below the 60 s timeout
// of common clients.
const storeRetryTimeout = 45 * time.Second

var errStopping = ci.Errorf(ci.Unavailable, "the step gateway is stopping")

// Config configures a Server.
type Config struct {
	Dir        string // the agent's data directory
	RuntimeDir string // for sockets
	Build      string // version of the binary
	Log        *slog.Logger
}

// Server serves the endpoints of one agent's attempts. It implements Control in-process and is safe for
// concurrent use.
type Server struct {
	cfg     Config
	layout  layout
	tasks   *lifecycle.Tasks
	hints   *hints
	api     *stepapi.Server
	undo    *dockerproxy.UndoLog
	claims  dockerproxy.Claims // of the host's engine
	stopped chan struct{}      // closed by Stop

	mu        sync.Mutex
	stopping  bool
	setup     Setup
	s3        *s3gate.Gate
	store     store
	endpoints map[string]*endpoint // by executor
	retired   []*endpoint
	attempts  map[ci.AttemptID]*attemptEndpoints
	lent      map[ci.AttemptID]*net.UnixListener // Docker listeners received from the agent
}

// attemptEndpoints holds an attempt's open endpoints, other than the step API.
type attemptEndpoints struct {
	executor string
	s3       *endpoint // nil without a grant
	docker   *dockerEndpoint
	tools    *toolserver.Server // nil without tool caches
}

// NewServer returns a server without attempts. Call Shutdown to stop it.
func NewServer(cfg Config) (*Server, error) { return newServer(cfg, cfg.layout()) }

func newServer(cfg Config, f layout) (*Server, error) {
	if err := f.open(); err != nil {
		return nil, err
	}
	f.sweepOrphans(cfg.Log)
	s := &Server{
		cfg: cfg, layout: f, hints: newHints(), stopped: make(chan struct{}),
		tasks:     lifecycle.NewTasks(context.Background()), //nolint:forbidigo // endpoints stay open until Shutdown
		undo:      dockerproxy.OpenUndoLog(f.undoPath(), cfg.Log),
		api:       stepapi.New(cfg.RuntimeDir, cfg.Log),
		endpoints: map[string]*endpoint{}, attempts: map[ci.AttemptID]*attemptEndpoints{}, lent: map[ci.AttemptID]*net.UnixListener{},
	}
	s.tasks.Go("step API", func(ctx context.Context) {
		if err := s.api.Run(ctx); err != nil {
			cfg.Log.Error("the step API failed", "error", err)
		}
	})
	return s, nil
}

// Shutdown closes all endpoints. It leaves the attempt directories for the next gateway to adopt.
func (s *Server) Shutdown() error {
	s.mu.Lock()
	s.stopping = true
	for _, d := range s.attempts {
		s.closeToolCaches(d)
	}
	for id := range s.lent {
		s.dropLent(id)
	}
	s.mu.Unlock()
	err := s.tasks.Stop()
	s.store.close()
	s.layout.removeHome()
	return err
}

// Hello implements Control.
func (s *Server) Hello(context.Context) (Hello, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Hello{Protocol: Protocol, Build: s.cfg.Build, PID: os.Getpid(), Attempts: slices.Sorted(maps.Keys(s.attempts))}, nil
}

// Configure implements Control.
func (s *Server) Configure(ctx context.Context, setup Setup) (map[string]string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping {
		return nil, errStopping
	}
	if err := setAWSEnv(setup.Env); err != nil {
		return nil, err
	}
	// Without explicit keys, always reopen the bucket: its credentials may come from a file that has changed.
	if s.s3 == nil || s.setup.Bucket != setup.Bucket || setup.Bucket.AccessKey == "" {
		bucket, err := objectstore.Open(context.WithoutCancel(ctx), setup.Bucket)
		if err != nil {
			return nil, err
		}
		s.store.swap(bucket)
	}
	if s.s3 == nil {
		s.s3 = s3gate.New(s3gate.Config{
			Upstream: &s.store, Region: setup.Bucket.Region, Log: s.cfg.Log, Patience: storeRetryTimeout, Spool: s.cfg.Dir,
			OnPut: func(attempt, name string, body []byte) { s.hints.put(Hint{ci.AttemptID(attempt), name, body}) },
		})
	}
	s.setup = setup
	return s.listen(ctx, setup)
}

// Open implements Control.
func (s *Server) Open(ctx context.Context, a Attempt) (Opened, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.stopping:
		return Opened{}, errStopping
	case s.s3 == nil:
		return Opened{}, ci.Errorf(ci.Unavailable, "the step gateway is not configured yet")
	}
	if err := s.layout.addRecord(a.ID()); err != nil {
		return Opened{}, err
	}
	d := s.attempts[a.ID()]
	if d == nil {
		d = &attemptEndpoints{executor: a.Executor}
		s.attempts[a.ID()] = d
		s.hints.open(a.ID())
	}
	opened, err := s.open(d, a)
	if err == nil {
		err = s.openToolCaches(ctx, d, a, opened.Folder)
	}
	if err != nil {
		return Opened{}, err
	}
	return opened, nil
}

// open opens those of the attempt's endpoints that are not open yet. The caller holds mu.
func (s *Server) open(d *attemptEndpoints, a Attempt) (o Opened, err error) {
	if o.Folder, err = s.api.Add(a.API); err != nil {
		return o, err
	}
	if a.S3 != nil {
		if d.s3 == nil {
			d.s3 = s.endpoints[a.Executor]
		}
		if d.s3 == nil {
			return o, ci.Errorf(ci.Internal, "there is no S3 endpoint for %s steps", a.Executor)
		}
		if d.s3.addr != "" {
			o.Endpoint = "http://" + d.s3.addr
		}
		err = s.s3.Add(s3gate.Grant{
			AttemptID: string(a.ID()), AccessKey: a.S3.AccessKey, SecretKey: a.S3.SecretKey, Bucket: a.S3.Bucket, Prefix: a.S3.Prefix,
		})
		if err != nil {
			return o, err
		}
	}
	if a.Docker != nil {
		o.Docker = filepath.Join(o.Folder, dockerName)
		if d.docker == nil {
			d.docker, err = s.openDocker(a.ID(), o.Docker, *a.Docker)
		}
		o.Private = err == nil && d.docker.private
	}
	return o, err
}

// Close implements Control.
func (s *Server) Close(ctx context.Context, attempt ci.AttemptID) error {
	s.mu.Lock()
	d := s.attempts[attempt]
	delete(s.attempts, attempt)
	s.dropLent(attempt)
	if s.s3 != nil {
		s.s3.Remove(string(attempt))
	}
	s.closeRetired()
	s.mu.Unlock()
	s.hints.close(attempt)
	var err error
	if d != nil && d.docker != nil {
		err = d.docker.close()
		d.docker.releaseImages(ctx)
	}
	s.undoImages(ctx, func(id ci.AttemptID) bool { return id == attempt })
	s.closeToolCaches(d)
	s.api.Remove(attempt)
	return errors.Join(err, s.layout.removeAttempt(shortHash(string(attempt))))
}

// Keep implements Control.
func (s *Server) Keep(ctx context.Context, attempts []ci.AttemptID) error {
	wanted := map[ci.AttemptID]bool{}
	for _, id := range attempts {
		wanted[id] = true
	}
	s.mu.Lock()
	open := slices.Sorted(maps.Keys(s.attempts))
	s.mu.Unlock()
	var errs []error
	for _, id := range open {
		if !wanted[id] {
			s.cfg.Log.Warn("closing the endpoints of an unknown attempt", "attempt", id)
			errs = append(errs, s.Close(ctx, id))
		}
	}
	s.undoImages(ctx, func(id ci.AttemptID) bool { return !wanted[id] })
	return errors.Join(append(errs, s.layout.removeExcept(wanted))...)
}

// Puts implements Control.
func (s *Server) Puts(_ context.Context, attempt ci.AttemptID) (map[string][]byte, error) {
	return s.hints.bodies(attempt), nil
}

// Images implements Control.
func (s *Server) Images(context.Context) (map[ci.AttemptID]dockerproxy.Images, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[ci.AttemptID]dockerproxy.Images{}
	for id, d := range s.attempts {
		if d.docker != nil && !d.docker.private {
			all[id] = d.docker.images()
		}
	}
	return all, nil
}

// EngineLost implements Control.
func (s *Server) EngineLost(ctx context.Context, attempt ci.AttemptID) (bool, error) {
	s.mu.Lock()
	d := s.attempts[attempt]
	hasSocket := d != nil && d.docker != nil // once it is set, it does not change
	s.mu.Unlock()
	return hasSocket && d.docker.proxy.EngineLost(ctx), nil
}

// Hints implements Control.
func (s *Server) Hints(ctx context.Context, since Mark) (Hints, error) {
	return s.hints.wait(ctx, since)
}

// Stop implements Control. It only signals Stopped; the server's owner then calls Shutdown.
func (s *Server) Stop(context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.attempts) > 0 {
		return ci.Errorf(ci.Conflict, "cannot stop the gateway: %d attempts still have open endpoints", len(s.attempts))
	}
	if !s.stopping {
		s.stopping = true
		close(s.stopped)
	}
	return nil
}

// Stopped returns a channel that is closed once Stop has succeeded.
func (s *Server) Stopped() <-chan struct{} { return s.stopped }
