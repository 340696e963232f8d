package reuse

import (
	"bytes"
	"crypto/ed25519"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestToolCacheGrants(t *testing.T) {
	t.Parallel()
	inWorld(t, "", func(w *world) {
		grant := func(trust ci.Trust, options ...runOption) ci.ToolCacheGrant {
			r := &ci.Run{Tenant: "shop", Trust: trust, Workflow: &ci.Workflow{Name: "ci", Steps: []ci.Step{{ID: "test"}}}, Trigger: &ci.Trigger{Repo: "api"}}
			for _, option := range options {
				option(r)
			}
			return ToolCacheGrant(w.view(), r, &r.Workflow.Steps[0], &ci.Attempt{Trust: trust}, "go")
		}
		check := func(name string, reader, writer ci.ToolCacheGrant, want bool) {
			signer := ed25519.NewKeyFromSeed(writer.Seed).Public().(ed25519.PublicKey)
			got := slices.ContainsFunc(reader.Read, func(s ci.ToolCacheScope) bool { return bytes.Equal(s.PublicKey, signer) })
			if got != want {
				w.t.Errorf("%s: the reader gets the writer's entries: %t, want %t", name, got, want)
			}
		}
		levels := []ci.Trust{ci.TrustUntrusted, ci.TrustMember, ci.TrustProtected}
		for i, reader := range levels {
			for j, writer := range levels {
				check(reader.String()+" from "+writer.String(), grant(reader), grant(writer), i <= j)
			}
		}
		main := grant(ci.TrustProtected)
		member := grant(ci.TrustMember)
		for name, option := range map[string]runOption{
			"another tenant": func(r *ci.Run) { r.Tenant = "bank" },
			"another link":   func(r *ci.Run) { r.Trigger.Repo = "web" },
			"a clone":        func(r *ci.Run) { r.Trigger = nil },
			"a promotion":    func(r *ci.Run) { r.Trigger.Promotion = &ci.PromotionRun{} },
		} {
			check(name+" reads", grant(ci.TrustProtected, option), main, false)
			check(name+" writes", main, grant(ci.TrustProtected, option), false)
		}
		check("another workflow", grant(ci.TrustProtected, func(r *ci.Run) { r.Workflow.Name = "nightly" }), main, true)
		check("another fork", grant(ci.TrustUntrusted), grant(ci.TrustUntrusted, trusted(ci.TrustUntrusted, ci.PullRef(2))), false)
		check("submodules", grant(ci.TrustMember, func(r *ci.Run) { r.Workflow.Steps[0].Checkout.Submodules = true }), main, false)
		check("a run that has lost trust", grant(ci.TrustProtected, trusted(ci.TrustMember, "")), member, false)
		check("--no-cache reads", grant(ci.TrustProtected, noCache), main, false)
		check("--no-cache writes", main, grant(ci.TrustProtected, noCache), true)
		w.must(&state.RemoveCaches{Tenant: "shop", Key: "tool:go", Trust: "protected"})
		check("the removed level", grant(ci.TrustMember), main, false)
		check("another level", grant(ci.TrustMember), member, true)
	})
}
