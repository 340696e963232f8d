package submit

import (
	"context"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// olderMember refuses what a cluster with a coordinator of 0.7.0 cannot store.
type olderMember struct{ *statetest.Proposer }

func (o olderMember) Propose(ctx context.Context, cmd state.Command) (uint64, error) {
	if state.Needs(cmd.Op) >= caches.RequiredLevel {
		return 0, ci.Errorf(ci.Unavailable, "upgrade it first")
	}
	return o.Proposer.Propose(ctx, cmd)
}

func TestWrittenCacheModeRunsDuringAnUpgrade(t *testing.T) {
	t.Parallel()
	const text = "steps: [{ id: build, run: make, cache: { path: dist, key: dist, mode: snapshot } }]"
	b := newBed(t)
	if !b.run(b.request(text)).Workflow.Steps[0].Caches[0].Required {
		t.Error("an upgraded cluster does not require the cache")
	}

	b.store = state.New()
	b.Proposer = &statetest.Proposer{Store: b.store}
	b.Submitter = New(Config{Store: b.store, Proposer: olderMember{b.Proposer}})
	b.must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
	b.must(&state.RaiseLevel{Level: caches.RequiredLevel - 1})
	b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop", MaxQueued: 50}})
	stored := b.run(b.request(text)).Workflow.Steps[0].Caches[0]
	if stored.Required || stored.Mode != ci.CacheSnapshot {
		t.Errorf("a cluster with an older member has stored %+v", stored)
	}
}
