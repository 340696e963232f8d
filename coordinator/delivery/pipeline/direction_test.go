package pipeline

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	patchBranch = "release/1.x"
	shipFile    = ".slipway/ship.yaml"
	shipToProd  = buildSteps + "- { id: prod, deploy: prod }"
)

// edit commits exactly these changes.
func (b *bed) edit(branch string, changes files) string {
	return b.forge.Push(repoName, branch, changes).After
}

// patched returns a cluster whose environments run a patch of several commits, which main lacks.
func patched(t *testing.T, serviceText string, patch ...files) (b *bed, commits []string) {
	b = newBed(t, serviceText)
	b.forge.SetRef(repoName, patchRef, b.ship(files{"pay.go": "charge\nrefund\n", "cart.go": "add\n"}))
	for _, changes := range patch {
		commits = append(commits, b.edit(patchBranch, changes))
	}
	b.startAt("build", patchRef, commits[len(commits)-1])
	b.settle()
	if b.last(prod).NeedsApproval() {
		b.check(b.approve("eve", b.last(prod)))
		b.settle()
	}
	return b, commits
}

func TestACopyOfACommitCountsAsPresent(t *testing.T) {
	t.Parallel()
	fix := files{"pay.go": "charge once\nrefund\n"}
	secondFix := files{"pay.go": "charge exactly once\nrefund\n"}
	version := files{"VERSION": "1.0.1\n"}
	for name, tt := range map[string]struct {
		patch, main []files
		// noted gives the last commit of main the note of `git cherry-pick -x`.
		noted   bool
		removes string
	}{
		"a cherry-pick":               {patch: []files{fix}, main: []files{fix}},
		"a cherry-pick among changes": {patch: []files{fix}, main: []files{{"pay.go": "charge\nrefund\nvoid\n"}, {"pay.go": "charge once\nrefund\nvoid\n"}}},
		"a cherry-pick, edited later": {patch: []files{fix}, main: []files{fix, {"pay.go": "charge once\nrefund all\n"}}},
		"two cherry-picks":            {patch: []files{fix, secondFix}, main: []files{fix, secondFix}},
		"a squash":                    {patch: []files{fix, secondFix}, main: []files{secondFix}},
		"a conflict with git's note":  {patch: []files{fix}, main: []files{{"pay.go": "bill one time\nrefund\n"}}, noted: true},
		"one of two commits":          {patch: []files{fix, version}, main: []files{fix}, removes: "1 commit"},
		"another edit of the line":    {patch: []files{fix}, main: []files{{"pay.go": "charge twice\nrefund\n"}}, removes: "1 commit"},
		"no copy":                     {patch: []files{fix, version}, main: []files{{"cart.go": "add\nremove\n"}}, removes: "2 commits"},
		"a copy that was undone":      {patch: []files{fix}, main: []files{fix, {"pay.go": "charge\nrefund\n"}}, removes: "1 commit"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, patch := patched(t, plainFile, tt.patch...)
			var head string
			for _, changes := range tt.main {
				head = b.edit("main", changes)
			}
			if tt.noted {
				b.forge.SetMessage(repoName, head, "Charge once\n\n(cherry picked from commit "+patch[0]+")")
			}
			b.start("build", "main", head)
			b.settle()
			if tt.removes == "" {
				b.expect(prod, "r3", "r1 succeeded, r2 succeeded, r3 succeeded")
				return
			}
			b.expect(beta, "r2", "r1 succeeded, r2 succeeded, r3 waiting")
			b.contains(b.last(beta).Message, "would remove "+tt.removes+" of r2")
		})
	}
}

func TestAnApprovalConfirmsTheRemovedCommitsThatItHasSeen(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		seen  func(promotion.Decision) string
		ships bool
	}{
		"with the list":    {seen: promotion.Decision.Reviewed, ships: true},
		"without a dialog": {seen: func(promotion.Decision) string { return "" }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, _ := patched(t, guardedFile, files{"VERSION": "1.0.1\n"})
			b.ship(nil)
			b.promote(beta, "")
			b.settle()
			p := b.last(prod)
			b.attends(prod, "r3 would remove commits from prod and needs approval [approve, reject]")
			b.refuses(b.Decide(t.Context(), p, "eve", false, p.Decision.Revision, ""), "review it again")
			b.check(b.Decide(t.Context(), p, "eve", false, tt.seen(p.Decision), ""))
			b.settle()
			if shipped := serving(b.view(), prod).Name() == "r3"; shipped != tt.ships {
				t.Errorf("the promotion is %s: %s", b.last(prod).State, b.last(prod).Message)
			}
		})
	}
}

func TestMainDoesNotOvertakeAWaitingPatch(t *testing.T) {
	t.Parallel()
	b := newBed(t, guardedFile)
	b.startAt("build", patchRef, b.commitOn(patchRef, b.ship(nil)))
	b.settle()
	patch := b.last(prod)
	b.ship(nil)
	b.promote(beta, "")
	b.settle()
	if newer := OvertakenBy(b.view(), b.view().Promotion(patch.ID)); newer != nil {
		t.Errorf("%s hides the patch", newer)
	}
}

func TestAHoldStopsDeploySteps(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	push := func(changes files) ci.RunID {
		run := b.start("ship", "main", b.commit("main", changes))
		b.settle()
		return run
	}
	retry := func(run ci.RunID, step string) {
		b.check(b.do(&state.RetryRun{Run: run, Mode: state.RetrySteps, Steps: []string{step}}))
		b.settle()
	}
	push(files{shipFile: shipToProd})
	faulty := push(nil)
	b.ask("bob", Request{Key: prod, Via: promotion.ViaRollback})
	b.settle()

	retry(faulty, "prod")
	b.expect(prod, "r1", "r1 succeeded, r2 succeeded, r1 succeeded, r2 refused")
	fixed := push(nil)
	b.contains(b.view().Run(fixed).Step("prod").Message, "on hold: bob rolled back to r1; a retry of this step deploys it anyway")
	retry(fixed, "prod")
	push(nil)
	if history := b.history(prod); !strings.HasSuffix(history, "r3 refused, r3 succeeded, r4 succeeded") {
		t.Errorf("the promotions are %s", history)
	}
}

func TestPromoteDoesNotDefaultToARolledBackRelease(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	good := b.ship(nil)
	b.ship(nil)
	b.ask("bob", Request{Key: beta, Via: promotion.ViaRollback})
	b.settle()
	promote := Request{Key: beta, Via: promotion.ViaPromote, Actor: person("bob")}
	_, err := b.Request(t.Context(), promote)
	b.refuses(err, "is r2, but r2 was rolled back in beta; name the release")
	b.startAt("build", patchRef, b.commitOn(patchRef, good))
	b.settle()
	_, err = b.Request(t.Context(), promote)
	b.refuses(err, "and r3 was built later")
}
