package agent

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/fleet/session"
	"github.com/slipway-ci/slipway/agent/runs/cache"
	"github.com/slipway-ci/slipway/agent/runs/checkout"
	"github.com/slipway-ci/slipway/agent/runs/filetimes"
	"github.com/slipway-ci/slipway/agent/runs/inputcopies"
	"github.com/slipway-ci/slipway/agent/runs/logship"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/supervisor"
	"github.com/slipway-ci/slipway/agent/runs/workspacefiles"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/runs/testsplit"
	"github.com/slipway-ci/slipway/shared/wire"
)

// The agent's components do not import each other. The adapters in this file connect them and hold no policy.

// sessionAdapter implements supervisor.Session. s is set once both the supervisor and the session exist.
type sessionAdapter struct{ s *session.Session }

func (l *sessionAdapter) Accept(ctx context.Context, attempt ci.AttemptID, fence uint64) (bool, ci.Want, error) {
	return l.s.Accept(ctx, attempt, fence)
}

func (l *sessionAdapter) Report(ctx context.Context, r wire.Report) (bool, error) {
	return l.s.Report(ctx, r)
}

func (l *sessionAdapter) Credentials(ctx context.Context, attempt ci.AttemptID, fence uint64) (*ci.Credentials, error) {
	return l.s.Credentials(ctx, attempt, fence)
}

func (l *sessionAdapter) UploadSteps(ctx context.Context, attempt ci.AttemptID, fence uint64, text []byte) ([]string, error) {
	return l.s.UploadSteps(ctx, attempt, fence, text)
}

func (l *sessionAdapter) SplitTests(ctx context.Context, attempt ci.AttemptID, request []byte) (testsplit.Answer, error) {
	return l.s.SplitTests(ctx, attempt, request)
}

func (l *sessionAdapter) Ask(ctx context.Context, path string, request, response any) error {
	return l.s.Ask(ctx, path, request, response)
}

// workspaces implements supervisor.Workspaces.
type workspaces struct{ m *checkout.Manager }

func (w workspaces) Prepare(ctx context.Context, a *wire.Assignment, start *workspacefiles.Start, git []ci.GitCredential, keyDir string, logLine func(string)) (supervisor.Workspace, error) {
	var limit *checkout.Limit
	if len(a.Step.Sources) > 0 || a.Step.SkipIfPassed {
		limit = &checkout.Limit{Sources: a.Step.Sources}
	}
	ws, err := w.m.Prepare(ctx, checkout.Request{
		Attempt: a.Attempt, Tenant: a.Tenant, Run: a.Run, Workflow: a.Workflow, Step: a.Step.ID,
		Source: a.Source, Checkout: a.Step.Checkout, Shown: a.Step.Docker.Reaches() || a.Step.Docker == ci.DockerPrivate,
		Access: &checkout.Access{Restricted: a.Restricted, Credentials: git, KeyDir: keyDir}, Limit: limit,
		ContentTimes: filetimes.ScopeOf(&a.Step, a.ToolCaches), Start: start,
	}, logLine)
	if errors.Is(err, checkout.ErrNoSources) || errors.Is(err, checkout.ErrPointers) { // a retry would fail too
		err = &runtime.Problem{Reason: ci.ReasonInvalidPath, Err: err}
	}
	return supervisor.Workspace(ws), err
}

func (w workspaces) Adopt(attempt ci.AttemptID, ws supervisor.Workspace) {
	w.m.Adopt(attempt, checkout.Workspace(ws))
}

func (w workspaces) Date(ctx context.Context, attempt ci.AttemptID) error {
	return w.m.Date(ctx, attempt)
}

func (w workspaces) RefreshIndex(ctx context.Context, attempt ci.AttemptID, size int64) error {
	return w.m.RefreshIndex(ctx, attempt, size)
}

func (w workspaces) Offer(attempt ci.AttemptID, sources *workspacefiles.Unchanged) {
	w.m.Offer(attempt, sources)
}

func (w workspaces) Link(ctx context.Context, attempt ci.AttemptID, paths []string, onWait func(string)) error {
	return w.m.Link(ctx, attempt, paths, onWait)
}

func (w workspaces) Release(attempt ci.AttemptID) error { return w.m.Release(attempt) }

// cacheLeases implements supervisor.Caches.
type cacheLeases struct {
	m         *cache.Manager
	transfers *cacheTransfers
}

func (c cacheLeases) Acquire(ctx context.Context, a *wire.Assignment, workspace string, logLine func(string)) ([]supervisor.CacheLease, error) {
	specs := make([]ci.CacheSpec, 0, len(a.Step.Caches))
	for _, spec := range a.Step.Caches {
		spec, err := resolveKeys(ctx, spec, workspace, logLine)
		if err != nil {
			return nil, err
		}
		specs = append(specs, spec)
	}
	mounts, err := c.m.Acquire(ctx, cacheRequest(a, specs), logLine)
	if err != nil {
		return nil, err
	}
	leases := make([]supervisor.CacheLease, 0, len(mounts))
	for i, m := range mounts {
		leases = append(leases, supervisor.CacheLease{Spec: specs[i], Source: m.Source, Target: m.Target})
	}
	return leases, nil
}

func (c cacheLeases) AcquireWorkspace(ctx context.Context, a *wire.Assignment, start *workspacefiles.Start, logLine func(string)) (string, error) {
	req := cacheRequest(a, []ci.CacheSpec{ci.WorkspaceCache()})
	req.Workspace = start
	mounts, err := c.m.Acquire(ctx, req, logLine)
	if err != nil {
		return "", err
	}
	return mounts[0].Source, nil
}

func (c cacheLeases) Adopt(a *wire.Assignment, leases []supervisor.CacheLease) {
	specs := make([]ci.CacheSpec, 0, len(leases))
	for _, l := range leases {
		specs = append(specs, l.Spec)
	}
	c.m.Adopt(cacheRequest(a, specs))
}

func (c cacheLeases) Release(attempt ci.AttemptID, passed bool) { c.m.Release(attempt, passed) }

func (c cacheLeases) Commit(ctx context.Context, attempt ci.AttemptID, how caches.Ending, logLine func(string)) []ci.CacheResult {
	return c.m.Commit(ctx, attempt, how, logLine)
}

func (c cacheLeases) Aliases(attempt ci.AttemptID, workspace string) ([]string, error) {
	return c.m.Aliases(attempt, workspace)
}

func (c cacheLeases) Unmount(attempt ci.AttemptID) { c.m.Unmount(attempt) }

func (c cacheLeases) HandOver(ctx context.Context, attempt ci.AttemptID) {
	volumes := c.m.VolumesOf(attempt)
	if len(volumes) > 0 {
		c.transfers.settle(ctx, false, volumes...)
	}
}

func (c cacheLeases) Save(ctx context.Context, attempt ci.AttemptID, logLine func(string)) {
	c.m.Save(ctx, attempt, logLine)
}

// rootOf reads the cluster's place in the bucket from LOG_PATH, because a restarted agent
// adopts attempts before it reaches a coordinator.
func rootOf(a *wire.Assignment) string {
	if i := strings.LastIndex(a.LogPath, "/t/"+string(a.Tenant)+"/r/"+string(a.Run)+"/"); i >= 0 {
		return a.LogPath[:i]
	}
	return ""
}

func cacheRequest(a *wire.Assignment, specs []ci.CacheSpec) cache.Request {
	return cache.Request{
		Attempt: a.Attempt, Seed: []byte(a.CacheSeed), Tenant: a.Tenant,
		Workflow: cmp.Or(a.WorkflowKey, a.Workflow), Step: a.Step.ID, Caches: specs, Partition: cachePartition(a), Platform: a.Platform,
		Trust: a.Trust, Root: rootOf(a), Removals: a.CacheRemovals, Scratch: a.Step.Debug != nil || a.Step.Build != nil,
		Run: a.Run, Inheritance: a.Inheritance, Needs: a.Step.Needs, Finally: a.Step.Finally,
	}
}

// cachePartition gives protected runs caches that no other run writes, and each pull request
// from a fork its own.
func cachePartition(a *wire.Assignment) string {
	if a.Trust == ci.TrustUntrusted {
		return string(a.Trust) + " " + cmp.Or(a.Source.Ref, string(a.Run))
	}
	return string(a.Trust)
}

// logs implements supervisor.Logs.
type logs struct{ s *logship.Shipper }

func (l logs) Open(attempt ci.AttemptID, dir string, path logpath.Path) (supervisor.Log, error) {
	log, err := l.s.Open(attempt, dir, path)
	if err != nil {
		return nil, err // not a typed nil
	}
	return log, nil
}

// sweeps returns the cleanup tasks that the supervisor runs every minute, in addition to those of the
// runtimes.
func sweeps(work *checkout.Manager, caches *cache.Manager, copies *inputcopies.Host, log *slog.Logger) []supervisor.Sweep {
	return []supervisor.Sweep{
		{Name: "workspaces", Run: work.Reclaim},
		{Name: "copies of inputs", Run: func(func(ci.AttemptID) bool) error { return copies.Trim(time.Now()) }},
		{Name: "caches", Run: func(live func(ci.AttemptID) bool) error {
			if n := caches.Reclaim(live); n > 0 {
				log.Warn("released caches that finished attempts still held", "attempts", n)
			}
			return nil
		}},
	}
}
