package pipeline

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/internal/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/promotion"
	"github.com/slipway-ci/slipway/shared/service"
)

// Production's policy in every week. The deploy window is in UTC.
const (
	weekSoak    = 2 * time.Hour
	windowOpens = 9
	windowEnds  = 17
)

// week is a team that delivers one service for seven days. Its oracles are in weekoracles_test.go.
type week struct {
	*bed
	*ledger
	rng *rand.Rand
	// calm is set for a week in which users mostly merge and approve, so that production is rarely held.
	calm bool
}

// weekPolicy is the part of production's policy that differs between weeks.
type weekPolicy struct {
	approvals, manual bool
}

func newWeek(t failer, rng *rand.Rand, rules weekPolicy) *week {
	w := &week{bed: newBed(t, plainFile), rng: rng}
	w.must(&state.RaiseLevel{Level: state.Level})
	approvals := ""
	if rules.approvals {
		approvals = "approvals: { count: 1 }, "
	}
	w.policy(fmt.Sprintf(`promote: { from: [beta], soak: %s, auto: %t, %swindows: [{ allow: { start: "%02d:00", end: "%02d:00" } }],
  rollback: { skip: [approvals, windows] } }
break_glass: { users: [bob] }`, weekSoak, !rules.manual, approvals, windowOpens, windowEnds))
	w.ledger = newLedger(w.bed, rules)
	w.applied = w.observe
	return w
}

// live runs the week. A few actions overlap, the cluster comes to rest, and time passes.
func (w *week) live() {
	for end := w.now.Add(7 * 24 * time.Hour); w.now.Before(end); {
		for range 1 + w.rng.IntN(3) {
			w.act()
			w.stumble()
		}
		w.settle()
		w.checkProgress()
		w.pass(time.Duration(10+w.rng.IntN(300)) * time.Minute)
		w.settle()
		w.checkProgress()
	}
}

// pass advances the clock, but not beyond the first minutes of the next deploy window. It avoids the window's exact edges.
func (w *week) pass(d time.Duration) {
	opens := w.now.Add((24 - windowOpens) * time.Hour).Truncate(24 * time.Hour).Add(windowOpens * time.Hour)
	w.now = w.now.Add(min(d, opens.Sub(w.now))).Truncate(10 * time.Minute).Add(5 * time.Minute)
}

// stumble runs a few parts of the cluster, with a leader that loses proposals and may be replaced.
func (w *week) stumble() {
	lead := func() {
		w.lose = func() (before, after bool) { return w.rng.IntN(8) == 0, w.rng.IntN(8) == 0 }
		w.lead()
		w.lose = nil
	}
	parts := []func(){w.schedule, w.execute, w.rollOut, lead}
	for range w.rng.IntN(12) {
		parts[w.rng.IntN(len(parts))]()
	}
	if w.rng.IntN(25) == 0 {
		w.elect()
	}
}

// act performs one action of a user. The gates may refuse it.
func (w *week) act() {
	n := w.rng.IntN(100)
	if w.calm && n >= 52 && n < 84 && w.rng.IntN(10) > 0 {
		n = w.rng.IntN(52)
	}
	switch {
	case n < 28:
		w.badTests[w.push(nil)] = w.rng.IntN(10) == 0
	case n < 52:
		w.approveAny()
	case n < 64:
		w.request("bob", Request{Key: prod, Via: promotion.ViaPromote})
	case n < 68:
		w.promoteAny()
	case n < 74:
		w.hotfix()
	case n < 79:
		w.rollBack()
	case n < 84:
		w.rotate()
	case w.view().Pipeline("api").Stages["beta"].Hold != "":
		w.request("bob", Request{Key: beta, Via: promotion.ViaPromote})
	}
}

func (w *week) request(user string, req Request) {
	req.Actor = person(user)
	req.User = user
	_, err := w.Request(w.Context(), req)
	if kind := ci.KindOf(err); err != nil && kind != ci.NotFound && kind != ci.Conflict {
		w.check(err)
	}
}

func (w *week) approveAny() {
	var waiting []*promotion.Promotion
	for _, p := range w.view().Promotions(prod) {
		if p.NeedsApproval() {
			waiting = append(waiting, p)
		}
	}
	if len(waiting) > 0 {
		w.check(w.approve("eve", waiting[len(waiting)-1-w.rng.IntN(min(len(waiting), 3))]))
	}
}

func (w *week) promoteAny() {
	releases := w.view().Releases("api")
	if len(releases) > 0 {
		w.request("bob", Request{Key: prod, Via: promotion.ViaPromote, Release: releases[w.rng.IntN(min(len(releases), 4))].ID})
	}
}

// hotfix merges a commit and ships it by break-glass, which an administrator then reviews.
func (w *week) hotfix() {
	w.ship(nil)
	w.request("bob", Request{Key: beta, Via: promotion.ViaPromote})
	w.settle()
	w.request("bob", Request{Key: prod, Via: promotion.ViaPromote, BreakGlass: true, Note: "checkout is down"})
	w.settle()
	for _, p := range w.view().Promotions(prod) {
		if p.NeedsReview() {
			w.must(&state.ReviewPromotion{ID: p.ID, User: "eve"})
		}
	}
}

func (w *week) rollBack() {
	secrets := []Secrets{SecretsCurrent, SecretsPrevious}[w.rng.IntN(2)]
	w.request("bob", Request{Key: prod, Via: promotion.ViaRollback, Secrets: secrets})
}

// rotate replaces the secret, sometimes revokes its older versions, and sometimes restarts production.
func (w *week) rotate() {
	w.rotateSecret()
	if w.rng.IntN(2) == 0 {
		w.revokeSecret()
		w.oldestSecret = w.secret
	}
	s := w.view().Service(prod)
	if w.rng.IntN(2) == 0 && s != nil && s.Current != 0 && w.view().ActivePromotion(prod) == nil && s.Target == 0 {
		w.must(&state.StartDeployment{ID: fmt.Sprint("restart-", len(w.log)), Key: prod, Kind: service.KindRestart})
	}
}

//test:core
//test:once
//test:norace // a long simulation without goroutines
func TestWeekOfDelivery(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	seed := testkit.Seed(t)
	for i, tt := range []struct {
		name  string
		rules weekPolicy
		calm  bool
	}{
		{name: "calm", calm: true},
		{name: "calm, with approvals", rules: weekPolicy{approvals: true}, calm: true},
		{name: "hectic"},
		{name: "hectic, manual", rules: weekPolicy{manual: true}},
		{name: "hectic, with approvals", rules: weekPolicy{approvals: true}},
		{name: "hectic, manual, with approvals", rules: weekPolicy{approvals: true, manual: true}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			w := newWeek(seeded{t, seed}, rand.New(rand.NewPCG(seed, uint64(i))), tt.rules)
			w.calm = tt.calm
			w.live()
			for oracle, violation := range w.violations {
				t.Errorf("%s: %s", oracle, violation)
			}
			(&model{bed: w.bed}).replay()
			if w.shipped == 0 {
				t.Error("nothing reached production, so the oracles have checked nothing")
			}
		})
	}
}
