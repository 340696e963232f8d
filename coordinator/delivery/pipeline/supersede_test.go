package pipeline

import (
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
)

// The bed's clock starts at noon, so this window is closed for six hours.
const eveningWindow = `windows: [{ allow: { start: "18:00", end: "23:00" } }]`

func (b *bed) wait(d time.Duration) {
	b.Helper()
	b.now = b.now.Add(d)
	b.settle()
}

func TestALaterDecisionEndsAWaitingRequest(t *testing.T) {
	t.Parallel()
	hotfix := func(b *bed) {
		b.ask("bob", Request{Key: prod, Via: promotion.ViaPromote, BreakGlass: true, Note: "checkout is down"})
	}
	for name, tt := range map[string]struct {
		decide        func(*bed)
		runs, history string
	}{
		"a hotfix": {
			func(b *bed) { b.ship(nil); hotfix(b) }, "r4", "r3 superseded, r4 succeeded",
		},
		"a hotfix whose rollout fails": {
			func(b *bed) { b.badImages[b.ship(nil)] = true; hotfix(b) }, "r3", "r3 succeeded, r4 failed",
		},
		"a rollback": {
			func(b *bed) { b.ask("eve", Request{Key: prod, Via: promotion.ViaRollback}) }, "r1", "r3 superseded, r1 succeeded",
		},
		"a newer release that only waits": {
			func(b *bed) { b.ship(nil) }, "r3", "r3 succeeded, r4 waiting",
		},
		"a request for a newer release": {
			func(b *bed) { b.ship(nil); b.ask("eve", Request{Key: prod, Via: promotion.ViaPromote}) }, "r4", "r3 superseded, r4 succeeded",
		},
		"a request for an older release": {
			func(b *bed) { b.ask("eve", Request{Key: prod, Via: promotion.ViaPromote, Release: "r1"}) }, "r1", "r3 succeeded, r1 succeeded",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBed(t, plainFile)
			b.ship(nil)
			b.ship(nil)
			b.policy("promote: { auto: false, rollback: { skip: [windows] }, " + eveningWindow + " }\nbreak_glass: { users: [bob] }")
			b.ship(nil)
			b.ask("eve", Request{Key: prod, Via: promotion.ViaPromote})
			tt.decide(b)
			b.settle()
			b.wait(7 * time.Hour)
			b.expect(prod, tt.runs, "r1 succeeded, r2 succeeded, "+tt.history)
		})
	}
}

func TestASoakedReleaseShipsBeforeANewerOne(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.policy("promote: { soak: 2h, " + eveningWindow + " }")
	b.ship(nil)
	b.wait(5 * time.Hour)
	b.ship(nil)
	b.attends(prod, "r1 is waiting for prod [break_glass r1, cancel]", "r2 is waiting for prod [break_glass r2, cancel]")
	b.wait(90 * time.Minute)
	b.expect(prod, "r1", "r1 succeeded, r2 waiting")
	b.wait(time.Hour)
	b.expect(prod, "r2", "r1 succeeded, r2 succeeded")
}

func TestOvertakenPromotionsAreBoundedAndNeedNoAttention(t *testing.T) {
	t.Parallel()
	b := newBed(t, guardedFile)
	for range maxOvertaken + 2 {
		b.ship(nil)
	}
	b.attends(prod, "r12 needs approval for prod [*approve, reject]")
	if history := b.history(prod); !strings.HasPrefix(history, "r1 superseded, r2 waiting") {
		t.Fatalf("only the oldest should have ended: %s", history)
	}
	b.check(b.approve("bob", b.view().Promotions(prod)[10]))
	b.settle()
	b.contains(b.history(prod), "r9 superseded, r10 superseded, r11 succeeded, r12 waiting")
}

func TestTheStatusSaysThatMergesOutpaceTheSoak(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.policy("promote: { soak: 1h }")
	for _, pause := range []time.Duration{20 * time.Minute, 10 * time.Minute, time.Minute} {
		b.ship(nil)
		b.wait(pause)
	}
	item := b.attends(prod, "r3 is waiting for prod [break_glass r3, cancel]")[0]
	b.contains(item.Detail, "releases reach beta faster than they soak, so none ships: the previous 2 were replaced after at most 20m")
	b.contains(item.Remedy, "shorten `soak`, or set `auto: false` for beta")
	if !item.Until.IsZero() {
		t.Errorf("it promises to clear at %s", item.Until)
	}
	b.ask("bob", Request{Key: prod, Via: promotion.ViaPromote})
	b.wait(time.Hour)
	b.expect(prod, "r3", "r1 superseded, r2 superseded, r3 succeeded")
	b.ship(nil)
	if message := b.last(prod).Message; strings.Contains(message, "faster") {
		t.Errorf("after a release has shipped: %s", message)
	}
}

func TestAPlanNamesWhatItSupersedes(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.policy("promote: { auto: false, " + eveningWindow + " }")
	b.ship(nil)
	waiting := b.ask("eve", Request{Key: prod, Via: promotion.ViaPromote})
	b.ship(nil)
	plan, err := b.Plan(t.Context(), Request{Key: prod, Via: promotion.ViaPromote, Actor: person("bob"), User: "bob"})
	b.check(err)
	if list := plan.Superseded(b.view()); len(list) != 1 || list[0].ID != waiting.ID {
		t.Errorf("it supersedes %v, want %s", list, waiting)
	}
}
