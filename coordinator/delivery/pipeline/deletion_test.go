package pipeline

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

func (b *bed) deleteReleases(names ...string) error {
	op := &state.DeleteReleases{}
	for _, name := range names {
		op.Releases = append(op.Releases, b.view().FindRelease("api", name).ID)
	}
	return b.do(op)
}

func TestReleaseInUseIsNotDeleted(t *testing.T) {
	b := newBed(t, guardedFile)
	b.ship(nil)
	b.push(nil)
	b.reach(beta, promotion.Deploying)
	b.refuses(b.deleteReleases("r1"), "runs in beta")
	b.refuses(b.deleteReleases("r2"), "is rolling out in beta")
	b.reach(beta, promotion.Verifying)
	b.refuses(b.deleteReleases("r1"), "is the last verified release in beta")
	b.settle()
	b.deploy(beta, guardedFile, imageOf("other"))
	b.settle()
	b.check(b.do(&state.CancelPromotion{ID: b.view().Promotions(prod)[0].ID}))
	b.refuses(b.deleteReleases("r1", "r2"), "r2 of api: it has an open promotion to prod")
	if len(state.AvailableReleases(b.view(), "api")) != 3 {
		t.Error("a refused command deleted a release")
	}
}

func TestAutomaticRollbackKeepsItsTarget(t *testing.T) {
	b := newBed(t, plainFile)
	b.ship(nil)
	b.ship(nil)
	b.check(b.do(&state.BlockRelease{Release: b.last(beta).Release, Reason: "bad"}))
	b.badTests[b.push(nil)] = true
	b.reach(beta, promotion.Verifying)
	b.refuses(b.deleteReleases("r1"), "is the last verified release in beta")
	b.settle()
	b.expect(beta, "r1", "r1 succeeded, r2 succeeded, r3 rolled_back")
}

func TestDeletedReleaseIsNotDeployed(t *testing.T) {
	b := newBed(t, plainFile)
	b.ship(nil)
	commit := b.ship(nil)
	b.ship(nil)
	entries := len(b.audit(commit))
	b.check(b.deleteReleases("r2", "r2"))
	b.elect()
	added := b.audit(commit)[entries:]
	if !slices.Equal(added, []string{"release.delete"}) {
		t.Errorf("the audit log gained %v", added)
	}
	for _, req := range []Request{
		{Key: prod, Actor: person("eve"), Via: promotion.ViaRollback, Restores: 2},
		{Key: prod, Actor: person("eve"), Via: promotion.ViaPromote, Release: "r2"},
	} {
		_, err := b.Request(b.Context(), req)
		b.refuses(err, "release r2 of api was deleted by bob on 2030-01-07")
	}
	b.ask("bob", Request{Key: prod, Via: promotion.ViaRollback})
	b.settle()
	b.expect(prod, "r1", "r1 succeeded, r2 succeeded, r3 succeeded, r1 succeeded")
}

func TestDeletionKeepsHoldsBlocksAndNumbers(t *testing.T) {
	b := newBed(t, plainFile)
	b.ship(nil)
	commit := b.push(nil)
	b.badTests[commit] = true
	b.settle()
	b.check(b.do(&state.BlockRelease{Release: b.last(beta).Release, Reason: "corrupts data"}))
	b.check(b.deleteReleases("r2"))
	b.ask("bob", Request{Key: beta, Via: promotion.ViaPromote, Release: "r1"})
	b.settle()
	b.contains(b.view().Pipeline("api").Stages["beta"].Hold, "older release")
	again := b.deploy(beta, plainFile, imageOf(commit))
	b.contains(again.Message, "corrupts data")
	b.contains(again.ReleaseName(), "r3")
}

func TestDeletionKeepsRejectionsAndContributors(t *testing.T) {
	b := newBed(t, guardedFile)
	b.ship(nil)
	b.check(b.approve("bob", b.last(prod)))
	b.settle()
	b.start("build", "main", b.commit("main", nil), func(req *submit.Request) { req.Actor = person("eve") })
	b.settle()
	b.check(b.Decide(b.Context(), b.last(prod), "bob", true, "", "no"))
	b.ship(nil)
	b.check(b.deleteReleases("r2"))
	b.settle()
	b.expect(prod, "r1", "r1 succeeded, r2 rejected, r3 waiting")
	if b.approve("eve", b.last(prod)) == nil {
		t.Error("the user who pushed a deleted release approved its commit")
	}
	b.check(b.approve("bob", b.last(prod)))
}

// The model's invariants hold while every release is deleted as soon as that is allowed.
//
//test:norace // slow, and without goroutines
func TestInvariantsWithDeletions(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	deleted := 0
	for seed := range uint64(10) {
		m := newModel(seeded{t, seed})
		m.seen = map[promotion.State]bool{}
		rng := rand.New(rand.NewPCG(seed, 0))
		for range 300 {
			m.act(rng)
			for _, r := range state.AvailableReleases(m.view(), "api") {
				if m.deleteReleases(r.Name()) == nil {
					deleted++
				}
			}
			for _, s := range m.view().Services() {
				for _, number := range []int{s.Current, s.Target, s.Verified} {
					if number != 0 {
						m.check(state.CheckNotDeleted(m.view().Release(m.view().Deployment(s.Key, number).Release)))
					}
				}
			}
		}
		m.settle()
		m.replay()
	}
	if deleted == 0 {
		t.Error("no release was deleted")
	}
}
