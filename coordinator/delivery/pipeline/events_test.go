package pipeline

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const notifyAll = "notify: { webhook: 'https://hooks.test/' }\n"

// eventsIn lists the events of an environment behind a cursor, and their cursors.
func (b *bed) eventsIn(environment string, after state.EventCursor) (events, cursors []string) {
	b.view().Events(after, func(c state.EventCursor, _ time.Time, e *ci.Event) bool {
		if e.Service != nil && e.Service.Environment == environment {
			events = append(events, fmt.Sprint(e.Kind, " ", e.Service.Release))
			cursors = append(cursors, c.String())
		}
		return true
	})
	return events, cursors
}

func TestEachStageIsOneEventAndOneNotification(t *testing.T) {
	b := currentBed(t, guardedFile+notifyAll)
	answers := 0
	leadAndLoseAnswers := func() {
		b.lose = func() (before, after bool) {
			answers++
			return false, answers%3 == 0
		}
		b.lead()
		b.lose = nil
	}
	approve := func() { b.check(b.approve("bob", b.last(prod))) }
	push := func() { b.push(nil) }
	for _, stage := range []struct {
		name string
		act  func()
		want string
	}{
		{"a push", push, "promotion.needs_approval r1"},
		{"its approval", approve, "deployment.started r1, deployment.succeeded r1, promotion.succeeded r1"},
		{"a bad release", push, "promotion.needs_approval r2"},
		{
			"its approval", func() { b.badTests[b.last(prod).Commit] = true; approve() },
			"deployment.started r2, deployment.succeeded r2, hold.started r2, rollback.started r1, rollback.succeeded r1, promotion.failed r2",
		},
		{"a fix", push, "promotion.needs_approval r3"},
		{"its approval, which resumes prod", approve, "deployment.started r3, deployment.succeeded r3, hold.lifted r3, promotion.succeeded r3"},
	} {
		from := b.view().EventsEnd()
		stage.act()
		b.elect()
		b.until(func() bool { return false }, b.schedule, b.execute, b.rollOut, leadAndLoseAnswers)
		if got, _ := b.eventsIn("prod", from); strings.Join(got, ", ") != stage.want {
			t.Errorf("after %s:\n got %s\nwant %s", stage.name, strings.Join(got, ", "), stage.want)
		}
	}
	for _, environment := range []string{"", "beta", "prod"} {
		var queued []string
		for _, n := range b.view().PendingNotifications() {
			if n.Service.Environment == environment {
				queued = append(queued, n.Service.Cursor)
			}
		}
		if _, want := b.eventsIn(environment, state.EventCursor{}); len(want) < 3 || !slices.Equal(queued, want) {
			t.Errorf("the outbox of %q has the events %v, and the stream %v", environment, queued, want)
		}
	}
}

func TestOlderMembersSeeOnlyTheFailuresThatTheyKnow(t *testing.T) {
	b := newBed(t, plainFile+notifyAll)
	b.must(&state.RaiseLevel{Level: 4})
	b.ship(nil)
	b.badImages[b.push(nil)] = true
	b.settle()
	events, _ := b.eventsIn("beta", state.EventCursor{})
	sent := b.view().PendingNotifications()
	if len(events) != 0 || len(sent) != 1 || sent[0].Event != ci.NotifyDeploymentFailed || sent[0].Service.Event != nil {
		t.Errorf("events %v and notifications %+v", events, sent)
	}
}

func TestAnApproverLearnsWhoCanResume(t *testing.T) {
	b := currentBed(t, plainFile)
	b.ship(nil)
	b.ship(nil)
	b.ask("eve", Request{Key: prod, Via: promotion.ViaRollback})
	b.settle()
	b.policy("promote: { approvals: 1, auto: false }")
	b.ship(nil)
	b.check(b.approve("bob", b.last(prod)))
	b.settle()
	plan, err := b.Plan(t.Context(), Request{Key: prod, Via: promotion.ViaPromote, Actor: person("bob"), User: "bob"})
	b.check(err)
	b.contains(plan.Refusal(), "another member must run `slipway promote prod`")
	b.ask("eve", Request{Key: prod, Via: promotion.ViaPromote})
	b.settle()
	if r := serving(b.view(), prod); r.Name() != "r3" {
		t.Errorf("prod runs %s", r.Name())
	}
}

func TestImportantEventsAreFailuresApprovalsAndProductionResults(t *testing.T) {
	b := currentBed(t, guardedFile+"notify: { webhook: 'https://hooks.test/', events: important }\n")
	b.ship(nil)
	b.check(b.approve("bob", b.last(prod)))
	b.settle()
	b.badTests[b.push(nil)] = true
	b.settle()
	var sent []string
	for _, n := range b.view().PendingNotifications() {
		sent = append(sent, n.Service.Environment+" "+string(n.Event))
	}
	slices.Sort(sent)
	want := []string{"beta promotion.failed", "prod promotion.needs_approval", "prod promotion.succeeded"}
	if !slices.Equal(sent, want) {
		t.Errorf("sent %q, want %q", sent, want)
	}
}
