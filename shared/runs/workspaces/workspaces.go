// Package workspaces has the rules of the workflow key workspace that coordinators and agents share.
// agent/runs/workspacefiles/DESIGN.md has the contract.
package workspaces

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// The constants of package ci.
const (
	Incremental   = ci.WorkspaceIncremental
	ContainerPath = ci.WorkspaceContainerPath
	CachePath     = ci.WorkspaceCachePath
)

// CacheScope is the scope of the cache that holds a workspace. No workflow can give a cache this scope.
const CacheScope = "workspace"

// Cache returns the cache that holds a workspace.
func Cache() ci.CacheSpec {
	return ci.CacheSpec{Path: CachePath, Key: "workspace", Scope: CacheScope, Mode: ci.CacheSnapshot, Required: true}
}

// CachesOf returns the caches of a step, including that of its workspace.
func CachesOf(step *ci.Step) []ci.CacheSpec {
	if step.Workspace == "" {
		return step.Caches
	}
	return append(slices.Clip(step.Caches), Cache())
}

// LeavesFiles reports whether a step stores its workspace. A build step only reads it.
func LeavesFiles(step *ci.Step) bool { return step.Workspace != "" && step.Build == nil }

// ResultOf returns what an attempt has left in its workspace, or nil.
func ResultOf(a *ci.Attempt) *ci.CacheResult {
	for i, c := range a.Caches {
		if c.Path == CachePath && (c.Version != "" || c.Lost != "") {
			return &a.Caches[i]
		}
	}
	return nil
}

// isIncremental reports whether any step of a workflow is.
func isIncremental(w *ci.Workflow) bool {
	for i := range w.Steps {
		if w.Steps[i].Workspace == Incremental {
			return true
		}
	}
	return false
}
