// Package toolserver serves the cache protocols of build tools to one attempt, from package toolstore.
package toolserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/netutil"

	"github.com/slipway-ci/slipway/agent/runs/toolclient"
	"github.com/slipway-ci/slipway/agent/runs/toolstore"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

const (
	// maxConnections limits the connections on each socket. Further ones wait, because an error would fail Nx.
	maxConnections = 1024
	// finishTimeout limits the uploads after a step.
	finishTimeout = 5 * time.Minute
)

// Config configures a Server. See toolclient.Config for Sockets, Hits and Token.
type Config struct {
	Store                toolstore.Config // without a grant
	Grants               []ci.ToolCacheGrant
	Context              caches.ToolContext
	Sockets, Hits, Token string
}

// Result is what an attempt did with its caches.
type Result struct {
	Uses     []ci.ToolCacheUse
	Warnings []string
	// Notes explain misses.
	Notes []string
}

// Server serves one attempt.
type Server struct {
	cfg      Config
	attempt  atomic.Pointer[caches.ToolContext]
	sessions map[string]*cache // by tool; one that could not be opened has only misses
	serving  *lifecycle.Tasks
	requests sync.RWMutex // held for reading by each HTTP request
	saving   *lifecycle.Tasks

	finishOnce sync.Once
	finished   chan struct{} // guards result
	result     Result
}

// Start opens the sockets, replacing those of a gateway that was killed. The caller must call Close.
func Start(ctx context.Context, cfg Config) (*Server, error) {
	goListener, err := listen(filepath.Join(cfg.Sockets, toolclient.GoSocket))
	if err != nil {
		return nil, err
	}
	httpListener, err := listen(filepath.Join(cfg.Sockets, toolclient.HTTPSocket))
	if err != nil {
		return nil, errors.Join(err, goListener.Close())
	}
	s := &Server{
		cfg: cfg, sessions: map[string]*cache{}, finished: make(chan struct{}),
		serving: lifecycle.NewTasks(ctx), saving: lifecycle.NewTasks(ctx),
	}
	s.SetContext(cfg.Context)
	for _, grant := range cfg.Grants {
		store := cfg.Store
		store.Repo = cfg.Context.Repo
		store.Grant = grant
		session, err := toolstore.Open(ctx, store)
		if err != nil {
			store.Grant = ci.ToolCacheGrant{Tool: grant.Tool}
			session, _ = toolstore.Open(ctx, store) // without scopes, it cannot fail
			session.Warn("cannot use the host's disk", err)
		}
		s.sessions[grant.Tool] = &cache{Session: session, grant: grant}
	}
	s.serving.Go("go", func(ctx context.Context) { s.serveGo(ctx, goListener) })
	s.serving.Go("http", func(ctx context.Context) { s.serveHTTP(ctx, httpListener) })
	return s, nil
}

func listen(path string) (net.Listener, error) {
	_ = os.Remove(path)
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("cannot open the tool cache's socket: %w", err)
	}
	err = os.Chmod(path, 0o666) // for any user of the image
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return netutil.LimitListener(l, maxConnections), nil
}

// SetContext replaces Config.Context. A server starts to read ahead before the digests of the step's images are known.
func (s *Server) SetContext(c caches.ToolContext) { s.attempt.Store(&c) }

// Token returns Config.Token.
func (s *Server) Token() string { return s.cfg.Token }

// Finish closes the sockets and uploads the rest. It returns nil if ctx ends first; the upload then
// continues, and a later call returns its result.
func (s *Server) Finish(ctx context.Context, passed bool) *Result {
	s.finishOnce.Do(func() {
		s.saving.Go("finish", func(ctx context.Context) { s.finish(ctx, passed) })
	})
	select {
	case <-s.finished:
		return &s.result
	case <-ctx.Done():
		return nil
	}
}

func (s *Server) finish(ctx context.Context, passed bool) {
	defer close(s.finished)
	ctx, cancel := context.WithTimeout(ctx, finishTimeout)
	defer cancel()
	err := s.serving.Stop()
	if err != nil {
		s.result.Warnings = append(s.result.Warnings, "tool cache: "+err.Error())
	}
	s.result.Uses = make([]ci.ToolCacheUse, len(s.cfg.Grants))
	warnings := make([][]string, len(s.cfg.Grants))
	var finishing sync.WaitGroup
	for i, grant := range s.cfg.Grants {
		finishing.Go(func() { s.result.Uses[i], warnings[i] = s.sessions[grant.Tool].Finish(ctx, passed) })
	}
	finishing.Wait()
	for i, grant := range s.cfg.Grants {
		note := s.sessions[grant.Tool].note.Load()
		if note != nil {
			s.result.Notes = append(s.result.Notes, "tool cache "+grant.Tool+": "+*note)
		}
		for _, warning := range warnings[i] {
			s.result.Warnings = append(s.result.Warnings, "tool cache "+grant.Tool+": "+warning)
		}
	}
}

// Close closes the sockets and abandons all transfers.
func (s *Server) Close() error {
	err := errors.Join(s.saving.Stop(), s.serving.Stop())
	for _, session := range s.sessions {
		session.Close()
	}
	return err
}
