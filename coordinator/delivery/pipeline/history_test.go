package pipeline

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func (b *bed) promote(k service.Key, release string) *promotion.Promotion {
	b.Helper()
	return b.ask("bob", Request{Key: k, Via: promotion.ViaPromote, Release: release})
}

func TestOldCodeWaitsForAUser(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, subject string
		build         func(b *bed, old string)
	}{
		{"a release branch", "r3 (refs/heads/release/1.x)", func(b *bed, old string) { b.startAt("build", patchRef, old) }},
		{"a patch", "r3 (refs/heads/release/1.x)", func(b *bed, old string) { b.startAt("build", patchRef, b.commitOn(patchRef, old)) }},
		{"a tag", "r3 (refs/tags/v1)", func(b *bed, old string) { b.startAt("build", tagRef, old) }},
		{"a rebuild", "r3", func(b *bed, old string) { b.startAt("build", mainRef, old) }},
		{"a force push", "r3", func(b *bed, old string) { b.startAt("build", mainRef, b.commitOn(mainRef, old)) }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			b := newBed(t, plainFile)
			old := b.ship(nil)
			b.ship(nil)
			tt.build(b, old)
			b.settle()
			b.expect(beta, "r2", "r1 succeeded, r2 succeeded, r3 waiting")
			b.contains(b.last(beta).Message, tt.subject+" would remove 1 commit of r2 from beta")
			b.attends(beta, tt.subject+" may remove commits from beta [promote r3, cancel]")

			b.promote(beta, "r3")
			b.settle()
			b.expect(prod, "r2", "r1 succeeded, r2 succeeded, r3 waiting")
			b.promote(prod, "r3")
			b.settle()
			b.expect(prod, "r3", "r1 succeeded, r2 succeeded, r3 succeeded")
		})
	}
}

func TestARetriedOldRunShipsNothing(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	run := b.start("build", "main", b.commit("main", nil))
	b.check(b.do(&state.CancelRun{Run: run}))
	b.ship(nil)
	b.check(b.do(&state.RetryRun{Run: run, Mode: state.RetrySteps, Steps: []string{"test", "image"}}))
	b.settle()
	if len(b.view().Releases("api")) != 2 {
		t.Fatal("the retry has built no release")
	}
	b.expect(beta, "r1", "r1 succeeded")
}

func TestARevertShipsByItself(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.ship(files{"counter": "1"})
	b.ship(files{"counter": "2"})
	b.ship(files{"counter": "1"})
	b.expect(prod, "r3", "r1 succeeded, r2 succeeded, r3 succeeded")
}

func TestMainWaitsBeforeItRemovesAPatch(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.startAt("build", patchRef, b.commitOn(patchRef, b.ship(nil)))
	b.settle()
	b.ship(nil)
	b.expect(beta, "r2", "r1 succeeded, r2 succeeded, r3 waiting")
	b.promote(beta, "")
	b.settle()
	b.promote(prod, "")
	b.settle()
	b.ship(nil)
	b.expect(prod, "r4", "r1 succeeded, r2 succeeded, r3 succeeded, r4 succeeded")
}

func TestOldCodeOvertakesNothing(t *testing.T) {
	t.Parallel()
	t.Run("a build of main that finishes later", func(t *testing.T) {
		t.Parallel()
		b := newBed(t, plainFile)
		old := b.ship(nil)
		b.push(nil)
		b.finishFirst(b.startAt("build", tagRef, old))
		b.settle()
		b.expect(prod, "r3", "r1 succeeded, r2 succeeded, r3 succeeded")
	})
	t.Run("a release of main that has not been offered", func(t *testing.T) {
		t.Parallel()
		b := newBed(t, plainFile)
		old := b.ship(nil)
		b.finishFirst(b.start("build", "main", b.commit("main", nil)))
		b.finishFirst(b.startAt("build", patchRef, b.commitOn(patchRef, old)))
		b.settle()
		b.expect(prod, "r2", "r1 succeeded, r2 succeeded")
	})
	t.Run("an approval", func(t *testing.T) {
		t.Parallel()
		b := newBed(t, guardedFile)
		old := b.ship(nil)
		b.check(b.approve("eve", b.last(prod)))
		b.ship(nil)
		ofMain := b.last(prod)
		b.startAt("build", tagRef, old)
		b.settle()
		b.promote(beta, "r3")
		b.settle()
		b.attends(prod, "r2 needs approval for prod [*approve, reject]", "r3 (refs/tags/v1) needs approval for prod [*approve, reject]")
		b.check(b.approve("eve", b.last(prod)))
		b.settle()
		b.check(b.approve("eve", ofMain))
		b.settle()
		b.expect(prod, "r2", "r1 succeeded, r2 succeeded, r3 succeeded")
	})
	t.Run("the default of a request", func(t *testing.T) {
		t.Parallel()
		b := newBed(t, plainFile)
		old := b.ship(nil)
		b.badTests[b.push(nil)] = true
		b.settle()
		b.ship(nil)
		b.startAt("build", tagRef, old)
		b.settle()
		b.promote(beta, "")
		b.settle()
		b.ship(nil)
		b.expect(prod, "r5", "r1 succeeded, r3 succeeded, r5 succeeded")
	})
	t.Run("the rebuild of a commit that a force push has replaced", func(t *testing.T) {
		t.Parallel()
		b := newBed(t, plainFile)
		old := b.ship(nil)
		replaced := b.ship(nil)
		b.startAt("build", mainRef, b.commitOn(mainRef, old))
		b.settle()
		b.promote(beta, "")
		b.settle()
		b.finishFirst(b.start("build", "main", b.commit("main", nil)))
		b.finishFirst(b.startAt("build", mainRef, replaced))
		b.settle()
		b.expect(beta, "r4", "r1 succeeded, r2 succeeded, r3 succeeded, r5 superseded, r4 succeeded")
	})
	t.Run("a late build of a commit that a force push has replaced", func(t *testing.T) {
		t.Parallel()
		b := newBed(t, plainFile)
		old := b.ship(nil)
		b.push(nil)
		b.finishFirst(b.startAt("build", mainRef, b.commitOn(mainRef, old)))
		b.settle()
		b.expect(beta, "r2", "r1 succeeded, r2 succeeded")
	})
}

func TestAnUnreadableHistoryHoldsThePipeline(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.ship(nil)
	b.finishFirst(b.start("build", "main", b.commit("main", nil)))
	b.elect()
	b.forge.Fail(func(string) error { return forge.ErrUnavailable })
	b.settle()
	b.expect(beta, "r1", "r1 succeeded, r2 waiting")
	b.contains(b.last(beta).Message, "r2 may remove commits of r1 from beta: cannot read the repository")
	b.forge.Fail(nil)
	b.elect()
	b.settle()
	b.expect(prod, "r2", "r1 succeeded, r2 succeeded")
}

func TestADeployStepOfOldCodeWaits(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	old := b.commit("main", files{".slipway/ship.yaml": buildSteps + "- { id: beta, deploy: beta }"})
	for _, commit := range []string{old, b.commit("main", nil)} {
		b.startAt("ship", mainRef, commit)
		b.settle()
	}
	run := b.startAt("ship", tagRef, old)
	b.settle()
	b.expect(beta, "r2", "r1 succeeded, r2 succeeded, r3 waiting")
	b.promote(beta, "r3")
	b.settle()
	b.expect(beta, "r3", "r1 succeeded, r2 succeeded, r3 succeeded")
	if got := b.view().Run(run).State; got != ci.RunPassed {
		t.Errorf("the run of the step is %s", got)
	}

	// Unprotected branches take turns in a test environment, once its hold is lifted.
	b.promote(beta, "")
	b.settle()
	b.start("ship", "topic", b.commitOn(forge.BranchPrefix+"topic", old))
	b.settle()
	b.startAt("ship", mainRef, b.commit("main", nil))
	b.settle()
	b.expect(beta, "r5", "r1 succeeded, r2 succeeded, r3 succeeded, r2 succeeded, r4 succeeded, r5 succeeded")
}

func TestARetryOfAnOldRunWaitsAtItsDeployStep(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	old := b.commit("main", files{".slipway/ship.yaml": buildSteps + "- { id: beta, deploy: beta }"})
	var runs []ci.RunID
	for _, commit := range []string{old, b.commit("main", nil)} {
		runs = append(runs, b.startAt("ship", mainRef, commit))
		b.settle()
	}
	_, err := b.Propose(b.Context(), state.Command{Actor: person("bob"), Op: &state.RetryRun{Run: runs[0], Mode: state.RetrySteps, Steps: []string{"beta"}}})
	b.check(err)
	b.settle()
	b.contains(b.last(beta).Message, "would remove 1 commit of r2 from beta")
	b.promote(beta, b.last(beta).ReleaseName())
	b.settle()
	if serving(b.view(), beta).Source.SHA != old || b.view().Run(runs[0]).State == ci.RunRunning {
		t.Errorf("after a user's request, the promotion is %s and the run %s", b.last(beta).State, b.view().Run(runs[0]).State)
	}
}

func TestARepeatedRequestIsANewDecision(t *testing.T) {
	t.Parallel()
	promote := func(release string) Request { return Request{Key: prod, Via: promotion.ViaPromote, Release: release} }
	rollBack := Request{Key: prod, Via: promotion.ViaRollback}
	breakGlass := Request{Key: prod, Via: promotion.ViaPromote, Release: "r4", BreakGlass: true, Note: "outage"}
	for _, tt := range []struct {
		name, auto string
		requests   []Request
		want       string
	}{
		{"the newer release again", "false", []Request{promote("r4"), promote("r3"), promote("r4")}, "r4"},
		{"the older release again", "false", []Request{promote("r3"), promote("r4"), promote("r3")}, "r3"},
		{"the pipeline's older release", "true", []Request{promote("r3")}, "r3"},
		{"the pipeline's newest release", "true", []Request{promote("r1"), promote("r4")}, "r4"},
		{"the release that runs", "false", []Request{promote("r2"), promote("r1"), promote("r2")}, "r2"},
		{"a rollback", "false", []Request{rollBack, promote("r4"), rollBack}, "r1"},
		{"break-glass during its rollout", "false", []Request{breakGlass, promote("r3"), breakGlass}, "r4"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			b := newBed(t, plainFile)
			b.ship(nil)
			b.ship(nil)
			b.policy("promote: { auto: " + tt.auto + ", " + eveningWindow + " }\nbreak_glass: { users: [bob] }")
			b.ship(nil)
			b.ship(nil)
			for _, req := range tt.requests {
				b.ask("bob", req)
			}
			b.settle()
			b.wait(7 * time.Hour)
			b.wait(24 * time.Hour)
			if got := serving(b.view(), prod).Name(); got != tt.want {
				t.Errorf("production runs %s, want %s: %s", got, tt.want, b.history(prod))
			}
		})
	}
}
