package reuse

import (
	"bytes"
	"crypto/ed25519"
	"maps"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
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

func TestToolContext(t *testing.T) {
	t.Parallel()
	inWorld(t, "", func(w *world) {
		contextOf := func(option runOption) caches.ToolContext {
			step := ci.Step{ID: "test", Secrets: []ci.SecretRef{{Name: "TOKEN", Env: "TOKEN"}}, Services: []ci.StepService{{ID: "db"}}}
			r := &ci.Run{Tenant: "shop", Workflow: &ci.Workflow{Steps: []ci.Step{step}}, Steps: []*ci.StepRun{{ID: "test"}}, Trigger: &ci.Trigger{}}
			option(r)
			return caches.DecodeToolContext(ToolContext(w.view(), r, &r.Workflow.Steps[0], &ci.Attempt{AssignedAt: w.now()}))
		}
		w.setSecret("one")
		first := contextOf(noCache)
		for _, c := range []struct {
			name   string
			option runOption
			shares bool
		}{
			{"a variable", func(r *ci.Run) { r.Workflow.Steps[0].Env = map[string]string{"BUILD": "2"} }, true},
			{"PATH", func(r *ci.Run) { r.Workflow.Steps[0].Env = map[string]string{"PATH": "/opt"} }, false},
			{"a retry's variable", func(r *ci.Run) { r.Steps[0].Override.Env = map[string]string{"TZ": "UTC"} }, false},
			{"a service's command", func(r *ci.Run) { r.Workflow.Steps[0].Services[0].Command = []string{"--strict"} }, false},
			{"a verification", func(r *ci.Run) { r.Trigger.Promotion = &ci.PromotionRun{} }, false},
			{"runs_in", func(r *ci.Run) { r.Workflow.Steps[0].RunsIn = "beta" }, false},
			{"a new value of the secret", func(*ci.Run) { w.setSecret("two") }, false},
		} {
			got := contextOf(c.option)
			shares := got.Unshared == "" && maps.Equal(got.Conditions, first.Conditions)
			if shares != c.shares {
				t.Errorf("%s: got %+v", c.name, got)
			}
		}
	})
}

func TestResultStaysOnItsPlatform(t *testing.T) {
	t.Parallel()
	inWorld(t, "timeout: 1m\nsteps: [{ id: test, image: go, run: make, skip_if_passed: true }]", func(w *world) {
		for i, c := range []struct {
			arch   string
			reused bool
		}{{"amd64", false}, {"amd64", true}, {"arm64", false}, {"arm64", true}} {
			agent := *w.view().Agent("host")
			agent.Tags = map[string]string{"os": "linux", "arch": c.arch}
			w.must(&state.RegisterAgent{Agent: agent})
			reused := w.run().Steps[0].Last().Reused != nil
			if reused != c.reused {
				t.Errorf("run %d on %s: reused: %t", i, c.arch, reused)
			}
		}
	})
}
