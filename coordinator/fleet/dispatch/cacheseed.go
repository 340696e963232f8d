package dispatch

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// CacheSeed returns the secret that names and signs the caches of a run's attempt at a trust level.
func CacheSeed(v *state.View, r *ci.Run, trust ci.Trust) []byte {
	return []byte(cacheSeed(v.Cluster().Seed, r.Tenant, cacheScope(r, trust)))
}

// cacheNames returns an assignment's WorkflowKey and Partition. They isolate a repository's protected runs
// from data that another repository, or a run with unchecked manual inputs, has left in a cache or on an
// engine.
func cacheNames(v *state.View, r *ci.Run, trust ci.Trust) (workflow, partition string) {
	if r.Trigger == nil {
		return submittedWorkflowKey(r), ""
	}
	link := state.LinkOf(v, r)
	unchecked := trust == ci.TrustProtected && slices.ContainsFunc(r.ManualInputs(), ci.ManualInput.Unchecked)
	if !unchecked && keepsBareNames(v, link) {
		return "", ""
	}
	repository := cmp.Or(link.Key().Repository(), string(r.Trigger.Repo))
	digest := caches.RepoID(repository, unchecked)
	if trust == ci.TrustProtected {
		partition = digest
	}
	return r.WorkflowID().File + "@" + digest, partition
}

// submittedWorkflowKey separates runs without a link by repository and directory, as their tool caches are.
func submittedWorkflowKey(r *ci.Run) string {
	repo := caches.RepoOf(nil, r.Source.Repo)
	switch {
	case r.Promotion() != nil: // cacheScope separates these
		return ""
	case repo.ID != "":
		return r.WorkflowLabel() + "@" + repo.ID
	case r.Directory() != "":
		return r.WorkflowLabel()
	default:
		return ""
	}
}

// keepsBareNames reports whether the caches that an earlier release stored under a workflow's name can only
// belong to this linked repository.
func keepsBareNames(v *state.View, link *ci.Repo) bool {
	if link == nil || link.OwnCaches {
		return false
	}
	return !slices.ContainsFunc(v.ReposOf(link.Tenant), func(other *ci.Repo) bool { return other.ID != link.ID && !other.OwnCaches })
}
