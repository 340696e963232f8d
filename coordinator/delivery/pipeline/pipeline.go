// Package pipeline moves releases through environments. Every change of release is a
// promotion: the pipeline's own, a user's promote, deploy or rollback, a deploy step, or a
// sandbox update. DESIGN.md has the state machine and its invariants.
package pipeline

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// Repos reads the files of repositories.
type Repos interface {
	// ReadSource returns nil if the commit has no such file.
	ReadSource(ctx context.Context, tenant ci.TenantID, link ci.RepoID, src ci.Source, file string, limit int64) ([]byte, error)
	WorkflowAt(ctx context.Context, link ci.RepoID, src ci.Source, name string) (submit.Request, error)
}

// Config is what a Service needs.
type Config struct {
	Store interface {
		View() *state.View
		Watch() *state.Watcher
	}
	Proposer state.Proposer
	Submit   func(context.Context, submit.Request) (submit.Result, error)
	Repos    Repos
	// Client opens the forge of a linked repository.
	Client func(context.Context, *ci.Repo) (forge.Forge, error)
	// Sources returns the test for the sources of a linked directory at a commit. By default, they are the directory.
	Sources func(ctx context.Context, link *ci.Repo, commit string) (func(path string) bool, error)
	// ReleaseSources is Sources for the paths whose change builds a release. It defaults to Sources.
	ReleaseSources func(ctx context.Context, link *ci.Repo, commit string) (func(path string) bool, error)
	// Trace completes a new release with its platforms and the origins of its images. It may be nil.
	Trace func(context.Context, *ci.Tenant, *service.Release) error
	// Archived returns a run that has left the state, or ci.NotFound.
	Archived func(context.Context, ci.TenantID, ci.RunID) (*ci.Run, error)
	// Download reads an object of the bucket below Root.
	Download func(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error)
	Root     string
	// Now is the wall clock. It defaults to time.Now.
	Now func() time.Time
	Log *slog.Logger
}

// Service takes requests for promotions and, on the leader, advances them.
type Service struct {
	cfg Config

	mu         sync.Mutex
	cache      map[span]cachedChanges
	cachedSize int
	answers    answers
}

// New returns a Service.
func New(cfg Config) *Service {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	return &Service{cfg: cfg, cache: map[span]cachedChanges{}}
}

func (s *Service) propose(ctx context.Context, by ci.Actor, op state.Op) error {
	_, err := s.cfg.Proposer.Propose(ctx, state.Command{Actor: by, Op: op})
	return err
}
