// Package forgerunners starts the runner programs of GitHub and Gitea on the fleet, for the jobs that those forges
// queue themselves. A runner is a run of one step, and takes one job. DESIGN.md describes a runner's life.
package forgerunners

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"sync"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Store is the replicated state.
type Store interface {
	View() *state.View
	Watch() *state.Watcher
}

// Forges reaches the cluster's forges. links.Service implements it.
type Forges interface {
	RunnerHost(ctx context.Context, name string) (forge.RunnerHost, error)
	// InstallJobWebhook returns the webhook's URL, or "" if the forge cannot reach the cluster.
	InstallJobWebhook(ctx context.Context, key ci.LabelKey) (url string, _ error)
	// JobWebhookMoved reports whether the cluster's public address is no longer that of a label's webhook.
	JobWebhookMoved(l *ci.ServedLabel) bool
}

// Vault encrypts the credentials of runners.
type Vault interface {
	Seal(ctx context.Context, tenant ci.TenantID, purpose string, plaintext []byte) (ci.Sealed, error)
	Open(ctx context.Context, tenant ci.TenantID, purpose string, s ci.Sealed) ([]byte, error)
}

// Config is what a Service needs.
type Config struct {
	Store    Store
	Proposer state.Proposer
	Forges   Forges
	Vault    Vault
	Submit   func(context.Context, submit.Request) (submit.Result, error)
	// Why returns the scheduler's reason why a step waits.
	Why func(run ci.RunID, step string) (ci.WaitReason, bool)
	Now func() ci.ClusterTime
	Log *slog.Logger
}

// Service is safe for concurrent use. The leader must call Run and RunRegistrar.
type Service struct {
	cfg Config

	mu sync.Mutex
	// observed has what the leader's last pass over each forge has found.
	observed map[string]map[ci.LabelKey]*observation
}

// New returns a Service.
func New(cfg Config) *Service {
	return &Service{cfg: cfg, observed: map[string]map[ci.LabelKey]*observation{}}
}

func (s *Service) propose(ctx context.Context, op state.Op) error {
	_, err := s.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
	return err
}

// namePrefix precedes the run's ID in the name of a runner. Another cluster that serves the same organization has another prefix.
func namePrefix(v *state.View) string {
	sum := sha256.Sum256([]byte(v.Cluster().ID))
	return fmt.Sprintf("slipway-%x-", sum[:4])
}

func registrationOf(v *state.View, r *state.ForgeRunner) forge.Runner {
	return forge.Runner{ID: r.Registration, Name: namePrefix(v) + string(r.Run)}
}

// hasEnded is also true for a run that has left the state.
func hasEnded(run *ci.Run) bool { return run == nil || run.State.Terminal() }

// lastAttempt returns the attempt of a runner's step, or nil.
func lastAttempt(run *ci.Run) *ci.Attempt { return run.Steps[0].Last() }
