package reuse

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/fleet/scheduler"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestReusedRunFinishesWithoutAnAgent(t *testing.T) {
	const yaml = `steps: [{ id: a, image: go, run: test, skip_if_passed: true, services: { db: { image: db } } }]`
	inWorld(t, yaml, func(w *world) {
		first := w.run()
		w.must(&state.AgentSilent{ID: "host"})
		w.wantHit(w.run(), "a", first)
	})
}

func TestImagesOfANewHost(t *testing.T) {
	// A cluster that cannot record tags makes each step resolve its own.
	proposer := &statetest.Proposer{Store: state.New()}
	proposer.SetFault(statetest.Refuse(errors.New("a coordinator is too old")))
	loop := &Loop{
		Store: proposer.Store, Proposer: proposer,
		Platforms: scheduler.Platforms,
		Now:       func() ci.ClusterTime { return 0 },
		Logins: func(_ context.Context, _ *state.View, r *ci.Run, s *ci.Step, _ ci.ClusterTime) ([]ci.RegistryLogin, error) {
			if r.Trust == ci.TrustUntrusted {
				return nil, nil
			}
			return make([]ci.RegistryLogin, len(s.RegistryAuth)), nil
		},
		RemoteImage: func(_ context.Context, _ string, logins []ci.RegistryLogin) (string, error) {
			if len(logins) == 0 {
				return "", errors.New("denied")
			}
			return "sha256:1", nil
		},
	}
	resolverFor := func(trust ci.Trust) *resolver {
		return &resolver{term: &term{Loop: loop}, view: state.New().View(), run: &ci.Run{Trust: trust, Workflow: &ci.Workflow{}}}
	}
	member := resolverFor(ci.TrustMember)
	login := []string{"login"}
	for _, c := range []struct {
		name string
		of   *resolver
		step ci.Step
		want string
	}{
		{"with a login", member, ci.Step{Image: "private", RegistryAuth: login}, "[private@sha256:1]"},
		{"a later step without it", member, ci.Step{Image: "private"}, "denied"},
		{"no pull", member, ci.Step{Image: "private", RegistryAuth: login, Pull: ci.PullNever}, "only a host knows"},
		{"a fork's digest", resolverFor(ci.TrustUntrusted), ci.Step{Image: "private@sha256:1", RegistryAuth: login}, "denied"},
	} {
		got := fmt.Sprint(c.of.images(t.Context(), &c.step))
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}
