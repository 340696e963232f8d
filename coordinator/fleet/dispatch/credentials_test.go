package dispatch

import (
	"context"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

type fixedCredentials struct{}

func (fixedCredentials) Release(context.Context, *state.View, *ci.Run, *ci.Step, *ci.Attempt) (*ci.Credentials, error) {
	return &ci.Credentials{Secrets: map[string][]byte{"A": []byte("value")}}, nil
}

func TestOnlyTheHolderFetchesCredentials(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	holder, other := b.registered("a1"), b.registered("a2")
	run, attempt := b.run()
	b.assign(run, attempt, "a1")
	fence := b.attempt(run, attempt).Fence
	fetch := func(a *agent, fence uint64) error {
		ctx := withPeer(t.Context(), pki.Identity{Cluster: "c1", Role: pki.RoleAgent, NodeID: a.id}, nil)
		res, err := credentialService{b.service, fixedCredentials{}}.FetchCredentials(ctx,
			&pb.FetchCredentialsRequest{Incarnation: a.incarnation, Attempt: string(attempt), Fence: fence})
		if (err == nil) != (string(res.GetSecrets()["A"]) == "value") {
			t.Errorf("got %v with the error %v", res, err)
		}
		return err
	}
	refused := func(what string, err error, kind ci.Kind) {
		t.Helper()
		if err == nil || ci.KindOf(err) != kind {
			t.Errorf("%s: got %v, want %s", what, err, kind)
		}
	}
	if err := fetch(holder, fence); err != nil {
		t.Fatal(err)
	}
	refused("another agent", fetch(other, fence), ci.Conflict)
	refused("another fence", fetch(holder, fence+1), ci.Conflict)
	b.noLeader.Store(true)
	refused("a member that may lag", fetch(holder, fence), ci.Unavailable)
	b.noLeader.Store(false)
	b.do(&state.LoseAttempt{Run: run, Step: "build", Attempt: attempt, Fence: fence, Reason: ci.ReasonAgentLost})
	refused("a lost attempt", fetch(holder, fence), ci.Conflict)
}

func TestUnknownCapabilitiesAreNotRecorded(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	a := b.agent("a1")
	req := a.registerRequest()
	req.Capabilities = append(wire.CapabilityNames(ci.Capabilities()), "teleport")
	res, err := a.client.Register(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	beat := func() []ci.Capability {
		if _, err := a.client.Heartbeat(t.Context(), &pb.HeartbeatRequest{Incarnation: res.GetIncarnation(), Capabilities: req.Capabilities}); err != nil {
			t.Fatal(err)
		}
		return b.store.View().Agent("a1").Capabilities
	}
	if got := beat(); !slices.Equal(got, ci.Capabilities()) {
		t.Errorf("recorded %v", got)
	}
}

func TestTrustLevelsDoNotShareCaches(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for _, r := range []*ci.Run{
		{Trust: ci.TrustMember},
		{Trust: ci.TrustProtected},
		{Trust: ci.TrustProtected, Environment: "beta", Trigger: &ci.Trigger{Promotion: &ci.PromotionRun{Service: "api"}}},
		{Trust: ci.TrustProtected, Environment: "prod", Trigger: &ci.Trigger{Promotion: &ci.PromotionRun{Service: "api"}}},
		{Trust: ci.TrustProtected, Environment: "prod", Trigger: &ci.Trigger{Promotion: &ci.PromotionRun{Service: "web"}}},
		{Trust: ci.TrustUntrusted, Source: ci.Source{Ref: "refs/pull/1/head"}},
		{Trust: ci.TrustUntrusted, Source: ci.Source{Ref: "refs/pull/2/head"}},
	} {
		seed := cacheSeed([]byte("seed"), "shop", cacheScope(r, r.Trust))
		if seen[seed] {
			t.Errorf("%s %s shares its caches", r.Trust, r.Source.Ref)
		}
		seen[seed] = true
	}
}
