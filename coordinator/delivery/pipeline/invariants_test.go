package pipeline

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// model checks the invariants of DESIGN.md after every log entry. It keeps its own record of
// approvals, holds and verifications, and uses nothing that the state machine derives.
type model struct {
	*bed
	// epoch counts the changes of the policy and the secret.
	epoch    int
	approved map[string]int // promotion ID to epoch
	held     map[service.Key]bool
	resumed  map[string]bool // promotions that were approved during a hold
	blocked  map[string]bool
	// good lists the deployments that a rollback may restore, oldest first.
	good map[service.Key][]*service.Deployment
	// effects counts the deployments and runs of each promotion.
	effects map[string]int
	seen    map[promotion.State]bool
	// sent are earlier transitions, which an old leader may still deliver.
	sent []*state.AdvancePromotion
}

// closedHour is the hour of each day in which the model's policy allows no promotion to prod.
const closedHour = 3

func newModel(t failer) *model {
	m := &model{
		bed: newBed(t, plainFile), approved: map[string]int{}, held: map[service.Key]bool{}, blocked: map[string]bool{},
		resumed: map[string]bool{},
		good:    map[service.Key][]*service.Deployment{}, effects: map[string]int{}, seen: map[promotion.State]bool{},
	}
	m.editPolicy()
	m.applied = m.observe
	return m
}

func (m *model) editPolicy() {
	m.policy(fmt.Sprintf(`description: edit %d
promote: { approvals: { count: 1 }, windows: [{ allow: { start: "04:00", end: "03:00" } }], rollback: { skip: [approvals, windows] } }`, len(m.log)))
}

func (m *model) observe(before *state.View, e state.Entry, errs []error) {
	switch op := e.Commands[0].Op.(type) {
	case *state.ApplyPolicy, *state.SetSecret:
		m.epoch++
	case *state.BlockRelease:
		m.blocked[op.Release] = !op.Unblock
	case *state.DecidePromotion:
		if errs[0] == nil && !op.Reject && op.User != "ann" {
			m.approved[op.ID] = m.epoch
			m.resumed[op.ID] = m.resumed[op.ID] || m.held[prod]
		}
	case *state.CreateRun:
		if ref := op.Run.Promotion(); ref != nil && errs[0] == nil {
			m.once(ref.ID + " run " + ref.Phase)
		}
	case *state.AdvancePromotion:
		m.sent = append(m.sent, op)
		was := before.Promotion(op.ID)
		if stale := was != nil && was.Version != op.Version; stale && (m.view().Promotion(op.ID) != was || (errs[0] == nil) != (was.Command == op.Command)) {
			m.Fatalf("invariant 2: %+v on version %d: %v", op, was.Version, errs[0])
		}
	}
	for _, k := range []service.Key{beta, prod} {
		active := 0
		for _, p := range m.view().Promotions(k) {
			if p.State.Active() {
				active++
			}
			if was := before.Promotion(p.ID); was == nil || was.State != p.State {
				m.changed(was, p, e.Stamp.Wall)
			}
		}
		if active > 1 {
			m.Fatalf("invariant 1: %s", m.history(k))
		}
		if s, was := m.view().Service(k), before.Service(k); s != nil && (was == nil || s.Last != was.Last) {
			m.once(m.view().Deployment(k, s.Last).ID + " deployment")
		}
	}
}

func (m *model) once(effect string) {
	if m.effects[effect]++; m.effects[effect] > 1 {
		m.Fatalf("invariant 7: %s was repeated", effect)
	}
}

// serves notes a completed rollout. It is good if it passed verification, or its release did earlier.
func (m *model) serves(d *service.Deployment) {
	same := func(other *service.Deployment) bool { return other.Release == d.Release }
	if d.Verification == service.VerificationPassed || d.Verification == "" && slices.ContainsFunc(m.good[d.Key], same) {
		m.good[d.Key] = append(m.good[d.Key], d)
	}
}

func (m *model) forget(k service.Key, release string) {
	m.good[k] = slices.DeleteFunc(m.good[k], func(d *service.Deployment) bool { return d.Release == release })
}

func (m *model) changed(was, p *promotion.Promotion, at time.Time) {
	k := p.Key
	if m.seen[p.State] = true; was != nil && was.State.Final() {
		m.Fatalf("promotion %s left the final state %s", p.ID, was.State)
	}
	switch p.State {
	case promotion.Superseded:
		rolledOut := func(other *promotion.Promotion) bool {
			d := m.view().Deployment(k, other.Deployment)
			// A user may ask for a release again while it is being verified.
			return d != nil && d.Phase == service.PhaseSucceeded && (d.FinishedAt.After(p.CreatedAt) || other.RepeatedAt.After(p.CreatedAt))
		}
		crowded := p.Automatic && len(m.view().Promotions(k)) > maxOvertaken
		if !crowded && !slices.ContainsFunc(m.view().Promotions(k), rolledOut) {
			m.Fatalf("invariant 4: %+v", p)
		}
	case promotion.Deploying:
		m.started(p, at)
	case promotion.RollingBack:
		m.rollsBack(p)
		m.held[k] = true
		m.forget(k, p.Release)
	case promotion.Failed:
		if was.State == promotion.Verifying && p.Via != promotion.ViaRollback {
			m.held[k] = true
			m.forget(k, p.Release)
		} else if was.State == promotion.Verifying {
			m.serves(m.view().Deployment(k, p.Deployment))
		}
	case promotion.RolledBack:
		m.serves(m.view().Deployment(k, p.RollbackDeployment))
	case promotion.Succeeded:
		m.serves(m.view().Deployment(k, p.Deployment))
		m.held[k] = m.held[k] && !m.resumed[p.ID] && (p.Automatic || p.Older || p.Via == promotion.ViaRollback)
	case promotion.Canceled:
		if d := m.view().Deployment(k, max(p.Deployment, p.RollbackDeployment)); d != nil && d.Phase == service.PhaseSucceeded {
			m.serves(d)
		}
	default:
	}
}

func (m *model) started(p *promotion.Promotion, at time.Time) {
	k := p.Key
	epoch, approved := m.approved[p.ID]
	verified := slices.ContainsFunc(m.good[beta], func(d *service.Deployment) bool { return d.Release == p.Release })
	switch gated := k == prod && p.Via != promotion.ViaRollback; {
	case m.blocked[p.Release]:
		m.Fatalf("the blocked %s started", p)
	case gated && (!approved || epoch != m.epoch || !verified):
		m.Fatalf("invariant 3: %s started in epoch %d: approved %t in epoch %d, verified in beta %t", p, m.epoch, approved, epoch, verified)
	case p.Automatic && m.held[k] && !m.resumed[p.ID]:
		m.Fatalf("invariant 6: %s started during a hold", p)
	case gated && len(p.Decision.Verdict.Policies) != 1 || !p.Decision.Verdict.Open():
		m.Fatalf("invariant 8: %s started with the verdict %+v", p, p.Decision.Verdict)
	case !p.StartedAt.Equal(at) || gated && at.Hour() == closedHour:
		m.Fatalf("invariant 9: %s started at %s in an entry of %s", p, p.StartedAt, at)
	}
	if from := serving(m.view(), k); p.Via == promotion.ViaRollback && from.ID != p.Release {
		m.forget(k, from.ID)
	}
	m.held[k] = m.held[k] || p.Via == promotion.ViaRollback || p.Older
}

func (m *model) rollsBack(p *promotion.Promotion) {
	got, failed := m.view().Deployment(p.Key, p.RollbackDeployment), m.view().Deployment(p.Key, p.Deployment)
	for _, want := range slices.Backward(m.good[p.Key]) {
		if m.blocked[want.Release] || want.Release == failed.Release {
			continue
		}
		current := m.view().Secret(got.Secrets[0].ID).Version
		if failed.Kind != service.KindDeploy || got.Release != want.Release || got.Secrets[0].Version != current {
			m.Fatalf("invariant 5: %s restores deployment %d, want %d: %s", p, got.Restores, want.Number, m.history(p.Key))
		}
		return
	}
	m.Fatalf("invariant 5: %s restores deployment %d, but none is good", p, got.Restores)
}

// replay is a replica that has only the log: no forge, no clock and no evaluator.
func (m *model) replay() {
	replica := state.New()
	for i, entry := range m.log {
		replica.ApplyEntry(uint64(i+1), entry)
	}
	if replica.View().Hash() != m.view().Hash() {
		m.Fatalf("invariants 8 and 9: a replica of the log has another state")
	}
}

// act performs one random action of a user, an agent or a leader.
func (m *model) act(rng *rand.Rand) {
	k, ctx := []service.Key{beta, prod}[rng.IntN(2)], m.Context()
	open := slices.DeleteFunc(m.view().ServicePromotions("api"), func(p *promotion.Promotion) bool { return p.State.Final() })
	releases := m.view().Releases("api")
	user := []string{"ann", "bob", "eve"}[rng.IntN(3)]
	switch n := rng.IntN(100); {
	case n < 6:
		commit := m.push(nil)
		m.badTests[commit], m.badImages[commit] = rng.IntN(4) == 0, rng.IntN(10) == 0
	case n < 30:
		m.schedule()
		m.execute()
	case n < 42:
		m.rollOut()
	case n < 62:
		m.lose = func() (bool, bool) { return rng.IntN(10) == 0, rng.IntN(10) == 0 }
		m.lead()
		m.lose = nil
	case n < 70: // a leader decides, and the world changes before its proposal arrives
		op := m.decider(ctx, k).next().op
		if rng.IntN(2) == 0 {
			m.rotateSecret()
		} else if rng.IntN(2) == 0 {
			m.editPolicy()
		}
		if op != nil {
			_ = m.propose(ctx, ci.System, op) // it may be stale
		}
	case n < 72:
		m.elect()
	case n < 75 && len(m.sent) > 0:
		old := m.sent[rng.IntN(len(m.sent))]
		if p := m.view().Promotion(old.ID); p == nil || p.Version != old.Version {
			_ = m.propose(ctx, ci.System, old)
		}
	case n < 78:
		m.now = m.now.Truncate(time.Hour).Add(time.Duration(1+rng.IntN(8))*time.Hour + time.Minute)
	case n < 88 && len(open) > 0:
		_ = m.Decide(ctx, open[rng.IntN(len(open))], user, rng.IntN(10) == 0, "", "") // refusals are part of the test
	case n < 89 && len(open) > 0:
		m.check(m.do(&state.CancelPromotion{ID: open[rng.IntN(len(open))].ID}))
	case len(releases) == 0:
	case n < 91:
		r := releases[rng.IntN(len(releases))]
		m.check(m.do(&state.BlockRelease{Release: r.ID, Reason: "bad", Unblock: m.blocked[r.ID]}))
	default:
		req := Request{Key: k, Via: promotion.ViaPromote, Actor: person(user), User: user}
		if n < 93 {
			req.Via = promotion.ViaRollback
		} else if n < 95 {
			req.Release = releases[rng.IntN(len(releases))].ID
		}
		_, _ = m.Request(ctx, req)
	}
}

type seeded struct {
	*testing.T
	seed uint64
}

func (s seeded) Fatalf(format string, args ...any) {
	s.Helper()
	s.T.Fatalf("seed %d: %s", s.seed, fmt.Sprintf(format, args...))
}

//test:norace // a long simulation without goroutines
func TestInvariants(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	seen := map[promotion.State]bool{}
	for seed := range uint64(20) {
		m, rng := newModel(seeded{t, seed}), rand.New(rand.NewPCG(seed, 0))
		m.seen = seen
		for range 300 {
			m.act(rng)
		}
		m.settle()
		if m.view().ActivePromotion(beta) != nil || m.view().ActivePromotion(prod) != nil {
			m.Fatalf("a promotion is stuck: %s; %s", m.history(beta), m.history(prod))
		}
		m.replay()
	}
	for _, s := range []promotion.State{promotion.Queued, promotion.RolledBack, promotion.Failed, promotion.Superseded, promotion.Rejected, promotion.Refused, promotion.Canceled} {
		if !seen[s] {
			t.Errorf("no promotion reached the state %s", s)
		}
	}
}

// The leader is lost at each of its proposals in turn, before and after the proposal commits.
func TestLeaderChangeInEveryState(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	interrupted := map[promotion.State]bool{}
	for n, lost := 0, true; lost; n++ {
		m, count := newModel(seeded{t, uint64(n)}), 0
		lost = false
		lead := func() {
			fell := false
			m.lose = func() (before, after bool) {
				if count++; fell || count != n/2+1 {
					return fell, false
				}
				for _, p := range m.view().OpenPromotions() {
					interrupted[p.State] = true
				}
				fell, lost = true, true
				return n%2 == 0, true
			}
			m.lead()
			if m.lose = nil; fell {
				m.elect()
				m.lead()
			}
		}
		settle := func() { m.until(func() bool { return false }, m.schedule, m.execute, m.rollOut, lead) }
		m.push(nil)
		settle()
		p := m.last(prod)
		m.must(&state.DecidePromotion{ID: p.ID, User: "bob", Revision: p.Decision.Revision})
		settle()
		m.badTests[m.push(nil)] = true
		settle()
		m.expect(beta, "r1", "r1 succeeded, r2 rolled_back")
		m.expect(prod, "r1", "r1 succeeded")
		if len(m.effects) != 7 { // three rollouts with their verifications, and one rollback
			m.Fatalf("effects: %v", m.effects)
		}
	}
	if len(interrupted) != 5 {
		t.Errorf("the leader changed only in the states %v", interrupted)
	}
}

// Bob approves the release that he saw, at every point on a newer release's way to the same gate.
func TestApprovalRacingANewRelease(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	overtaken := 0
	for seed := range uint64(100) {
		m, rng := newModel(seeded{t, seed}), rand.New(rand.NewPCG(seed, 1))
		m.ship(nil)
		seen := m.last(prod)
		m.push(nil)
		for range rng.IntN(120) {
			[]func(){m.schedule, m.execute, m.rollOut, m.lead}[rng.IntN(4)]()
		}
		if m.last(prod).ID != seen.ID {
			overtaken++
		}
		m.check(m.Decide(t.Context(), seen, "bob", false, seen.Decision.Revision, ""))
		m.settle()
		m.expect(prod, "r1", "r1 succeeded, r2 waiting")
	}
	if overtaken == 0 || overtaken == 100 {
		t.Errorf("the newer release came first in %d of 100 races", overtaken)
	}
}
