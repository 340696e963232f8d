// Package workspaces has the rules of the workflow key workspace that parsers, coordinators and agents share.
// agent/internal/runs/workspacefiles/DESIGN.md has the contract.
package workspaces

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// The values of the key. ci.Step.Workspace is empty for Fresh.
const (
	Fresh       = "fresh"
	Continue    = "continue"
	Incremental = "incremental"
)

// Capability means that an agent knows Continue and Incremental.
const Capability ci.Capability = "workspaces"

// ContainerPath is where a container step sees a workspace that is not fresh.
const ContainerPath = "/workspace"

// The files that differ from the checkout are stored as a cache. No workflow can give a cache this path or scope.
const (
	CachePath  = "."
	CacheScope = "workspace"
)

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

// IsIncremental reports whether any step of a workflow is.
func IsIncremental(w *ci.Workflow) bool {
	for i := range w.Steps {
		if w.Steps[i].Workspace == Incremental {
			return true
		}
	}
	return false
}
