// Package optional declares what the supervisor's dependencies can do beyond its released interfaces, which cannot grow.
// The supervisor works without any of them, so package agent asserts that its adapters have them.
package optional

import (
	"context"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/workspacefiles"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// WorkspaceLinker are Workspaces that can lend the paths of other workspaces to an attempt; see checkout.Manager.Link.
type WorkspaceLinker interface {
	Link(ctx context.Context, attempt ci.AttemptID, paths []string, onWait func(path string)) error
}

// WorkspaceIndexer are Workspaces that can tell git that the sources, of some total size, only have new times.
type WorkspaceIndexer interface {
	RefreshIndex(ctx context.Context, attempt ci.AttemptID, size int64) error
}

// WorkspaceCarrier are VersionedCaches that store workspaces. The type parameter avoids an import cycle with the supervisor.
type WorkspaceCarrier[Assignment any] interface {
	// AcquireWorkspace returns a working copy with the files that the attempt's workspace has beside its checkout.
	AcquireWorkspace(ctx context.Context, a *Assignment, start *workspacefiles.Start, logLine func(string)) (string, error)
}

// VersionedCaches are Caches that name what an attempt leaves for its dependents; see package cache.
type VersionedCaches interface {
	// Aliases returns the paths of other workspaces that the files in the attempt's caches refer to.
	Aliases(attempt ci.AttemptID, workspace string) ([]string, error)
	Commit(ctx context.Context, attempt ci.AttemptID, how caches.Ending, logLine func(string)) []ci.CacheResult
	Unmount(attempt ci.AttemptID)
	Unsaved(attempt ci.AttemptID) []string
	// HandOver uploads what later steps need of the attempt's caches, if the host is draining.
	HandOver(ctx context.Context, attempt ci.AttemptID)
}

// JobStore is a Store that also lists the artifacts that a GitHub Actions job has uploaded itself.
type JobStore interface {
	JobArtifacts(
		ctx context.Context, at logpath.Path, workspace string, specs []ci.ArtifactSpec,
		mask func(data []byte, isXML bool) ([]byte, bool), warn func(format string, args ...any),
	) ([]ci.Artifact, error)
}

// ToolCacheEndpoints are Doors that serve tool caches.
type ToolCacheEndpoints interface {
	// FinishToolCaches returns once the attempt's entries are in the bucket. It precedes Close.
	FinishToolCaches(ctx context.Context, attempt ci.AttemptID, passed bool) (uses []ci.ToolCacheUse, warnings []string, err error)
}

// ToolCacheExplainer extends ToolCacheEndpoints.
type ToolCacheExplainer interface {
	ToolCacheNotes(ctx context.Context, attempt ci.AttemptID) ([]string, error)
}

// ResultCounter is optionally implemented by Engines, to detect that they cannot run containers.
type ResultCounter interface{ StepFinished(passed bool) }

// LayerFetcher is optionally implemented by Engines. It pulls a build's layer caches into the attempt's running engine, and
// starts no pull after checkout has ended. The type parameter avoids an import cycle with the supervisor.
type LayerFetcher[Assignment any] interface {
	FetchLayers(ctx, checkout context.Context, a *Assignment, login ci.RegistryLogin, say func(string)) error
}

// AliasProber is a runtime that cannot always provide Spec.Aliases.
type AliasProber interface{ CanAlias() bool }

// ImagePuller is a runtime that can get the images of a spec ahead of Prepare. It keeps them until keep ends.
type ImagePuller interface {
	PullAhead(ctx, keep context.Context, s runtime.Spec) error
}

// StartPreventer is a runtime that can abort a start in progress.
type StartPreventer interface {
	// PreventStart returns true if the step's command has not run, and now never will.
	PreventStart(h runtime.Handle) bool
}

// HealthInspector is a runtime whose images can define their own readiness check.
type HealthInspector interface {
	ServiceLacksHealthCheck(ctx context.Context, attempt ci.AttemptID, id string) bool
}
