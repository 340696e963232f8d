package pipeline

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// attends checks the titles of what needs attention, each with its actions. A star marks a recommended one.
func (b *bed) attends(k service.Key, want ...string) []Attention {
	b.Helper()
	items := ResultsOf(b.view(), k.Service).Attend(b.view(), k, b.now)
	var got []string
	for _, item := range items {
		var actions []string
		for _, a := range item.Actions {
			star := map[bool]string{true: "*"}[a.Recommended]
			actions = append(actions, strings.TrimSpace(star+string(a.Kind)+" "+a.Release+a.Secret))
		}
		if got = append(got, fmt.Sprintf("%s [%s]", item.Title, strings.Join(actions, ", "))); len(actions) == 0 && item.Remedy == "" {
			b.Fatalf("%q has neither an action nor a remedy", item.Title)
		}
	}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		b.Fatalf("%s needs attention for %q, want %q", k, got, want)
	}
	return items
}

// judges checks where a release has failed, and that a key is not offered it.
func (b *bed) judges(release, want string) {
	b.Helper()
	results, r := ResultsOf(b.view(), "api"), b.view().FindRelease("api", release)
	if got := results.Failure(r.ID); got != want {
		b.Fatalf("%s %q, want %q", release, got, want)
	}
	for _, k := range []service.Key{beta, prod} {
		if want != "" && results.Next(b.view(), k) == r {
			b.Fatalf("%s is recommended for %s, although it %s", release, k, want)
		}
	}
}

func TestRecoveryFromFailedVerification(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.ship(nil)
	b.attends(beta)

	b.badTests[b.push(nil)] = true
	b.settle()
	b.judges("r2", "was rolled back in beta")
	failure := b.attends(beta, "r2 failed in beta and was rolled back [retry_run r2]")[0]
	b.contains(failure.Remedy, "beta is on hold")
	if failure.Run == "" || failure.Run != b.last(beta).VerifyRun.ID {
		t.Errorf("the failure names run %q, not its verification", failure.Run)
	}
	b.now = b.now.Add(setbackLife + time.Hour)
	b.attends(beta, "beta is on hold []")

	b.ship(nil)
	b.attends(beta, "r3 is on hold for beta [*resume r3, cancel]")
	b.check(b.Cancel(t.Context(), b.last(beta), person("bob"), ci.RoleMember, ""))
	b.attends(beta, "beta is on hold [*resume r3]")
	b.ask("bob", Request{Key: beta, Via: promotion.ViaPromote, Release: "r3"})
	b.settle()
	b.attends(beta)
	b.judges("r3", "")
}

func TestRolledBackReleaseIsNotRecommended(t *testing.T) {
	t.Parallel()
	b := newBed(t, guardedFile)
	b.ship(nil)
	b.check(b.approve("bob", b.last(prod)))
	b.ship(nil)
	b.attends(prod, "r2 needs approval for prod [*approve, reject]")

	b.ask("bob", Request{Key: beta, Via: promotion.ViaRollback})
	b.settle()
	b.judges("r2", "was rolled back in beta")
	b.attends(beta, "beta is on hold []")
	b.attends(prod, "r2 is waiting for prod, but was rolled back in beta [approve, reject, *cancel]")
	if d := RollbackTarget(b.view(), beta, SecretsCurrent); d != nil {
		t.Errorf("a second rollback would restore deployment %d", d.Number)
	}

	b.ask("bob", Request{Key: beta, Via: promotion.ViaPromote, Release: "r2"})
	b.settle()
	b.judges("r2", "")
}

func TestStalledRolloutCanBeRetried(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.noHost = true
	b.ship(nil)
	b.judges("r1", "")
	b.attends(beta, "r1 could not start in beta [*retry r1]")
}

func TestRollbackIgnoresAnotherEnvironmentsFailedRollout(t *testing.T) {
	t.Parallel()
	b := newBed(t, guardedFile)
	b.ship(nil)
	b.check(b.approve("bob", b.last(prod)))
	b.badImages[b.ship(nil)] = true // after beta, and before prod
	b.check(b.approve("bob", b.last(prod)))
	b.settle()
	b.judges("r2", "failed in prod")
	b.ship(nil)
	if got := RollbackAction(b.view(), beta, true).Release; got != "r2" {
		t.Errorf("a rollback of beta from r3 would restore %q, want r2", got)
	}
}

func TestRollbackSkipsReleaseThatWasRolledBackElsewhere(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.ship(nil)
	b.ship(nil)
	b.ask("bob", Request{Key: prod, Via: promotion.ViaRollback})
	b.settle()
	b.judges("r2", "was rolled back in prod")
	b.ship(nil)
	if got := RollbackAction(b.view(), beta, true).Release; got != "r1" {
		t.Errorf("a rollback of beta from r3 would restore %q, want r1", got)
	}
}

func TestRollbackSkipsReleaseThatFailedLater(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.ship(nil)
	second := b.ship(nil)
	b.ship(nil)
	b.badTests[second] = true
	b.ask("bob", Request{Key: beta, Via: promotion.ViaPromote, Release: "r2"})
	b.settle()
	b.judges("r2", "was rolled back in beta")
	if got := RollbackAction(b.view(), beta, true).Release; got != "r1" {
		t.Errorf("a rollback from r3 would restore %q, want r1", got)
	}
}

func TestRollbackDuringRolloutMarksTheRelease(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.ship(nil)
	b.push(nil)
	b.reach(beta, promotion.Deploying)
	b.ask("bob", Request{Key: beta, Via: promotion.ViaRollback})
	b.lead()
	b.settle()
	b.judges("r2", "was rolled back in beta")
	b.judges("r1", "")
	b.attends(beta, "beta is on hold []")
}

func TestAttentionForFailures(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.policy("promote: { rollback: { auto: false } }")
	b.ship(nil)
	b.badImages[b.push(nil)] = true
	b.settle()
	b.judges("r2", "failed in beta")
	b.contains(b.attends(beta, "r2 failed in beta []")[0].Detail, "the health check failed")

	b.ship(files{serviceFile: strings.Replace(plainFile, "[db]", "[db, smtp]", 1)})
	b.judges("r3", "")
	b.attends(beta, "r3 could not start in beta [*set_secret smtp, *retry r3]")

	commit := b.push(files{serviceFile: plainFile})
	b.reach(prod, promotion.Deploying)
	b.badTests[commit] = true
	b.settle()
	b.attends(beta)
	b.attends(prod, "r4 failed in prod and still serves [*rollback r1, retry_run r4]")

	b.check(b.do(&state.BlockRelease{Release: b.view().FindRelease("api", "r4").ID, Reason: "loses orders"}))
	b.attends(beta, "r4 is blocked, but still serves in beta [*rollback r1, unblock r4]")
}

func TestRefusalAndBreakGlass(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.policy("promote: { auto: false }")
	b.ship(nil)
	b.attends(prod, "r1 is ready to be promoted to prod [*promote r1, cancel]")

	b.policy("promote: { windows: [{ deny: { from: 2030-01-01, to: 2030-02-01, reason: sale } }] }\nbreak_glass: { users: [eve] }")
	b.settle()
	if item := b.attends(prod, "r1 is waiting for prod [break_glass r1, cancel]")[0]; item.Until.IsZero() {
		t.Error("the freeze has no end")
	}
	for name, may := range map[string]bool{"bob": false, "eve": true} {
		req := Request{Key: prod, Via: promotion.ViaPromote, Actor: person(name), User: name}
		if got := b.CanBreakGlass(t.Context(), req); got != may {
			t.Errorf("%s can break glass: %v, want %v", name, got, may)
		}
		plan, err := b.Plan(t.Context(), req)
		b.check(err)
		b.contains(plan.Refusal(), "sale")
		if p := b.ask(name, req); p.State != promotion.Refused {
			t.Errorf("the plan is refused, but the request is %s", p.State)
		}
	}
	b.ask("eve", Request{Key: prod, Via: promotion.ViaPromote, BreakGlass: true, Note: "checkout is down"})
	b.settle()
	b.attends(prod, "r1 reached prod by break-glass and needs a review [*review]")
}

// The policy is the tutorial's.
func TestOnePersonRollsBackAndResumes(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.policy("promote: { from: [beta], approvals: { count: 1, not: [author] }, rollback: { skip: [approvals] } }")
	for range 2 {
		b.ship(nil)
		b.check(b.approve("bob", b.last(prod)))
		b.settle()
	}
	b.ask("bob", Request{Key: prod, Via: promotion.ViaRollback})
	b.settle()
	b.attends(prod, "prod is on hold []")

	b.ship(nil)
	b.attends(prod, "r3 is on hold for prod and needs approval [*approve, reject]")
	b.check(b.approve("bob", b.last(prod)))
	b.settle()
	b.expect(prod, "r3", "r1 succeeded, r2 succeeded, r1 succeeded, r3 succeeded")
	b.attends(prod)
}
