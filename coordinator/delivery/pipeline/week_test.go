package pipeline

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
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
	// commits are those that main has had, oldest first.
	commits []string
	// requests are the users' requests to production.
	requests []Request
}

// weekPolicy is the part of production's policy that differs between weeks.
type weekPolicy struct {
	approvals, manual bool
	// slowRollback makes a rollback wait for the deploy window.
	slowRollback bool
}

func newWeek(t failer, rng *rand.Rand, rules weekPolicy) *week {
	w := &week{bed: newBed(t, plainFile), rng: rng}
	w.must(&state.RaiseLevel{Level: state.Level})
	approvals := ""
	if rules.approvals {
		approvals = "approvals: { count: 1 }, "
	}
	skip := "approvals, windows"
	if rules.slowRollback {
		skip = "approvals"
	}
	w.policy(fmt.Sprintf(`promote: { from: [beta], soak: %s, auto: %t, %swindows: [{ allow: { start: "%02d:00", end: "%02d:00" } }],
  rollback: { skip: [%s] } }
break_glass: { users: [bob] }`, weekSoak, !rules.manual, approvals, windowOpens, windowEnds, skip))
	w.ledger = newLedger(w.bed, rules)
	w.applied = w.watch
	w.merge()
	return w
}

func (w *week) watch(before *state.View, _ state.Entry, _ []error) { w.observe(before, w.view()) }

// live runs the week. A few actions overlap, the cluster comes to rest, and time passes.
func (w *week) live() {
	for end := w.now.Add(7 * 24 * time.Hour); w.now.Before(end); {
		for range 1 + w.rng.IntN(3) {
			w.act()
			w.stumble()
		}
		w.rest()
		w.checkProgress()
		w.pass(time.Duration(10+w.rng.IntN(300)) * time.Minute)
		w.rest()
		w.checkProgress()
		clear(w.badImages)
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
	n := w.rng.IntN(130)
	if w.calm && n >= 52 && n < 114 && w.rng.IntN(4) > 0 {
		n = w.rng.IntN(52)
	}
	switch {
	case n < 28:
		w.badTests[w.merge()] = w.rng.IntN(10) == 0
	case n < 52:
		w.approveAny()
	case n < 60:
		w.request(Request{Key: prod, Via: promotion.ViaPromote})
	case n < 66:
		w.promoteAny(prod)
	case n < 71:
		w.hotfix()
	case n < 76:
		w.rollBack()
	case n < 81:
		w.rotate()
	case n < 91:
		w.changeMind()
	case n < 105:
		w.buildOldCode()
	case n < 109:
		w.promoteAny(beta)
	case n < 114:
		w.breakRollouts()
	case held(w.view(), beta) || w.view().HasOpenPromotion(beta):
		w.request(Request{Key: beta, Via: promotion.ViaPromote})
	}
}

// merge adds a commit to main, and starts its build.
func (w *week) merge() string {
	commit := w.push(nil)
	if len(w.commits) > 0 {
		w.parents[commit] = w.commits[len(w.commits)-1]
	}
	w.commits = append(w.commits, commit)
	w.head = commit
	return commit
}

// buildOldCode builds one of main's last commits again, or a new one on top of it. That build may finish before earlier ones.
func (w *week) buildOldCode() {
	commit := w.commits[len(w.commits)-1-w.rng.IntN(min(len(w.commits), 4))]
	kinds := []struct {
		name, ref string
		adds      bool
	}{
		{"a release branch", patchRef, false},
		{"a patch", patchRef, true},
		{"a tag", tagRef, false},
		{"a rebuild", mainRef, false},
		{"a force push", mainRef, true},
	}
	kind := kinds[w.rng.IntN(len(kinds))]
	w.seen[kind.name]++
	if kind.adds {
		parent := commit
		commit = w.commitOn(kind.ref, parent)
		w.parents[commit] = parent
	}
	if kind.adds && kind.ref == mainRef {
		w.commits = append(w.commits, commit)
		w.head = commit
	}
	run := w.startAt("build", kind.ref, commit)
	if w.rng.IntN(2) == 0 {
		w.finishFirst(run)
	}
}

// breakRollouts makes the rollouts of the last releases fail for a while. A user may send one of them to production meanwhile.
func (w *week) breakRollouts() {
	releases := w.view().Releases("api")
	for _, r := range releases[:min(len(releases), 3)] {
		w.badImages[r.Source.SHA] = true
	}
	if len(releases) > 0 && w.rng.IntN(3) > 0 {
		w.request(Request{Key: prod, Via: promotion.ViaPromote, Release: releases[0].ID, BreakGlass: true, Note: "checkout is down"})
	}
}

// request makes a call as bob. The ledger learns of it before it sees what the call has started.
func (w *week) request(req Request) {
	req.Actor = person("bob")
	req.User = "bob"
	views := []*state.View{w.view()}
	w.applied = func(*state.View, state.Entry, []error) { views = append(views, w.view()) }
	p, err := w.Request(w.Context(), req)
	w.applied = w.watch
	if kind := ci.KindOf(err); err != nil && kind != ci.NotFound && kind != ci.Conflict {
		w.check(err)
	}
	w.called(req, p)
	for i := 1; i < len(views); i++ {
		w.observe(views[i-1], views[i])
	}
	if req.Key == prod {
		w.requests = append(w.requests, req)
	}
}

// changeMind asks for some release, and then repeats the request before that.
func (w *week) changeMind() {
	if len(w.requests) == 0 || w.rng.IntN(2) == 0 {
		w.request(Request{Key: prod, Via: promotion.ViaPromote})
	}
	first := w.requests[len(w.requests)-1]
	w.promoteAny(prod)
	if first.Release == "" || w.view().Release(first.Release) != nil {
		w.request(first)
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
		p := waiting[len(waiting)-1-w.rng.IntN(min(len(waiting), 3))]
		w.approved(p)
		w.check(w.approve("eve", p))
	}
}

func (w *week) promoteAny(k service.Key) {
	releases := w.view().Releases("api")
	if len(releases) > 0 {
		w.request(Request{Key: k, Via: promotion.ViaPromote, Release: releases[w.rng.IntN(min(len(releases), 4))].ID})
	}
}

// hotfix merges a commit and ships it by break-glass.
func (w *week) hotfix() {
	w.merge()
	w.settle()
	w.request(Request{Key: beta, Via: promotion.ViaPromote})
	w.settle()
	w.request(Request{Key: prod, Via: promotion.ViaPromote, BreakGlass: true, Note: "checkout is down"})
	if w.rng.IntN(3) == 0 {
		w.changeMind()
	}
	w.rest()
}

// rest lets the cluster come to rest, and has an administrator review each break-glass deployment.
func (w *week) rest() {
	w.settle()
	for _, p := range w.view().Promotions(prod) {
		if p.NeedsReview() {
			w.must(&state.ReviewPromotion{ID: p.ID, User: "eve"})
		}
	}
}

func (w *week) rollBack() {
	secrets := []Secrets{SecretsCurrent, SecretsPrevious}[w.rng.IntN(2)]
	w.request(Request{Key: prod, Via: promotion.ViaRollback, Secrets: secrets})
}

// rotate replaces the secret, sometimes revokes its older versions, and sometimes restarts production.
func (w *week) rotate() {
	w.rotateSecret()
	w.secret++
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
	var mu sync.Mutex
	seen := map[string]int{}
	report := func(t *testing.T, b *bed, violations map[string]string, situations map[string]int) {
		for oracle, violation := range violations {
			t.Errorf("%s: %s", oracle, violation)
		}
		(&model{bed: b}).replay()
		mu.Lock()
		defer mu.Unlock()
		for situation, n := range situations {
			seen[situation] += n
		}
	}
	t.Cleanup(func() {
		for _, situation := range []string{
			"a release branch", "a patch", "a tag", "a rebuild", "a force push",
			"a repeated request", "a refusal", "a failed rollout", "a deliberate removal of commits",
			"a cherry-pick", "a renamed volume", "a renamed database", "a rotation",
			"a return by " + byPipeline, "a return by " + bySteps, "a return by " + byJobs,
		} {
			if seen[situation] == 0 {
				t.Errorf("no week had %s", situation)
			}
		}
		t.Logf("the weeks had %v", seen)
	})
	for i, tt := range []struct {
		name  string
		rules weekPolicy
		calm  bool
	}{
		{name: "calm", calm: true},
		{name: "calm, with approvals", rules: weekPolicy{approvals: true}, calm: true},
		{name: "hectic"},
		{name: "hectic, manual", rules: weekPolicy{manual: true}},
		{name: "hectic, with slow rollbacks", rules: weekPolicy{slowRollback: true}},
		{name: "hectic, with approvals", rules: weekPolicy{approvals: true}},
		{name: "hectic, manual, with approvals", rules: weekPolicy{approvals: true, manual: true}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			w := newWeek(seeded{t, seed}, rand.New(rand.NewPCG(seed, uint64(i))), tt.rules)
			w.calm = tt.calm
			w.live()
			report(t, w.bed, w.violations, w.seen)
			if w.seen["a rollout in production"] == 0 {
				t.Error("nothing reached production, so the oracles have checked nothing")
			}
		})
	}
	for i, way := range []string{byPipeline, bySteps, byJobs} {
		t.Run("default settings, with "+way, func(t *testing.T) {
			t.Parallel()
			w := newDefaultWeek(seeded{t, seed}, rand.New(rand.NewPCG(seed, uint64(100+i))), way)
			w.live()
			report(t, w.bed, w.violations, w.seen)
			if w.seen["a rollout by "+way] == 0 {
				t.Error("nothing reached production, so the oracles have checked nothing")
			}
		})
	}
}
