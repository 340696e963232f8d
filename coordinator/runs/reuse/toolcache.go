package reuse

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// ToolCacheGrant returns an attempt's access to the cache of a tool.
func ToolCacheGrant(v *state.View, r *ci.Run, step *ci.Step, at *ci.Attempt, tool string) ci.ToolCacheGrant {
	write, read := toolScopes(v, r, step, at)
	grant := ci.ToolCacheGrant{Tool: tool, Owner: r.WorkflowID().Repo, Step: id.Hash(write.workflow + "\x00" + write.step)}
	if state.LinkOf(v, r) != nil {
		grant.Owner = state.LinkOf(v, r).String()
	}
	if !caches.KeyCoversToolchain(tool) { // the step must not read ahead what it cannot use
		grant.Step = id.Hash(grant.Step + string(encode(secretConditions(v, r, step, at))))
	}
	removals := caches.Reaching(state.CacheRemovalsOf(v, r.Tenant), caches.RepoOf(state.LinkOf(v, r), r.Source.Repo).ID)
	grant.Write, grant.Seed = toolKeys(v, write, tool, removals)
	for _, s := range read {
		public, _ := toolKeys(v, s, tool, removals)
		grant.Read = append(grant.Read, public)
	}
	return grant
}

// toolKeys derives the keys of a scope. All workflows and steps of its owner share them.
func toolKeys(v *state.View, s scope, tool string, removals []ci.CacheRemoval) (public ci.ToolCacheScope, seed []byte) {
	public.Trust = s.trust.String()
	public.Generation = caches.Generation(removals, caches.ToolKey(tool), public.Trust)
	mac := hmac.New(sha256.New, v.Cluster().Seed)
	fmt.Fprintf(mac, "tool cache %q %q %q %q %q %d", s.tenant, s.owner, public.Trust, s.fork, tool, public.Generation)
	seed = mac.Sum(nil)
	public.PublicKey = ed25519.NewKeyFromSeed(seed).Public().(ed25519.PublicKey)
	return public, seed
}
