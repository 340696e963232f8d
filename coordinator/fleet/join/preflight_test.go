package join

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/cluster/preflight"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

// The response has credentials, so only a caller that could join as a coordinator gets it.
func TestPreflightNeedsACoordinatorToken(t *testing.T) {
	t.Parallel()
	secret, err := pki.CreateSecret(filepath.Join(t.TempDir(), "secret"))
	if err != nil {
		t.Fatal(err)
	}
	key, err := pki.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	keyHash, err := pki.KeyHash(key.CSR())
	if err != nil {
		t.Fatal(err)
	}
	pin := secret.Authority.Pin()
	fresh, used := pki.NewJoinToken(pki.RoleCoordinator, pin), pki.NewJoinToken(pki.RoleCoordinator, pin)
	agent := pki.NewJoinToken(pki.RoleAgent, pin)
	store := state.New()
	err = apply(store, 1, letIn(agent),
		&state.CreateJoinToken{Token: ci.JoinToken{ID: "fresh", Hash: fresh.Hash(), Role: ci.NodeCoordinator, Uses: 1}, TTL: time.Hour},
		&state.CreateJoinToken{Token: ci.JoinToken{ID: "used", Hash: used.Hash(), Role: ci.NodeCoordinator, Uses: 1}, TTL: time.Hour},
		&state.AdmitNode{Node: ci.Node{ID: id.New(), Role: ci.NodeCoordinator, Key: keyHash}, Hash: used.Hash()})
	if err != nil {
		t.Fatal(err)
	}
	proposer := &statetest.Proposer{Store: store, Stamp: statetest.Clock(func() ci.ClusterTime { return store.View().Stamp().Cluster })}
	s := New(Config{
		Proposer: proposer,
		Store:    store, Authority: secret.Authority, Log: slog.New(slog.DiscardHandler), Verify: func(context.Context) error { return nil },
		Kit: func(pki.Role) (join.Kit, error) { return join.Kit{Store: join.Store{SecretKey: "key"}}, nil },
	})
	for name, c := range map[string]struct {
		req     preflight.Request
		allowed bool
	}{
		"a valid token":            {preflight.Request{Token: fresh.String()}, true},
		"an interrupted join":      {preflight.Request{Token: used.String(), CSR: key.CSR()}, true},
		"a used-up token":          {preflight.Request{Token: used.String()}, false},
		"an agent's token":         {preflight.Request{Token: agent.String()}, false},
		"a relabelled agent token": {preflight.Request{Token: strings.Replace(agent.String(), "agent", "coordinator", 1)}, false},
		"an unknown token":         {preflight.Request{Token: pki.NewJoinToken(pki.RoleCoordinator, pin).String()}, false},
	} {
		before := store.View().Index()
		res, err := s.preflight(t.Context(), c.req)
		if audited := store.View().Index() > before; audited != c.allowed {
			t.Errorf("%s: audited is %v", name, audited)
		}
		if c.allowed && (err != nil || res.Store.SecretKey != "key") {
			t.Errorf("%s: %+v, %v", name, res, err)
		}
		if !c.allowed && (res != nil || ci.KindOf(err) != ci.Forbidden) {
			t.Errorf("%s: %+v, %v", name, res, err)
		}
	}
}
