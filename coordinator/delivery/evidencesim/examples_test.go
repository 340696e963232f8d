package evidencesim

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/evidence"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	testFile = ".slipway/test.yaml"
	defaults = "timeout: 24h\ndefaults: { image: 'go@sha256:" + digest + "' }\n"
	onBoth   = "on: { push: [main], pull_request: }\n" + defaults
	unitStep = "steps:\n  - { id: unit, if_changed: [api], run: check api/code }\n"
)

// example plays a fixed history of a repository that is linked at its root.
func example(t *testing.T, config tree, test func(*history)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		files := tree{"api/code": "good", "docs/guide": "text"}
		maps.Copy(files, config)
		h := &history{cluster: newCluster(t, "", files), random: rand.New(rand.NewPCG(1, 1)), project: &project{}, seen: map[string]int{}}
		defer h.stop()
		h.main = h.head(mainRef)
		test(h)
	})
}

// latest returns the newest run of the workflow test.
func (h *history) latest() (run *ci.Run) {
	h.view().RunsDesc("", func(r *ci.Run) bool {
		run = r
		return r.Trigger.File != testFile
	})
	return run
}

// pushGuide pushes a change to the manual, and checks whether the step unit is skipped.
func (h *history) pushGuide(skipped bool) {
	h.Helper()
	h.pushToMain(tree{"docs/guide": h.main}, "Change the manual")
	h.expectSkipped(skipped)
}

func (h *history) expectSkipped(want bool) {
	h.Helper()
	r := h.latest()
	got := slices.Contains(r.Unchanged, "unit")
	if got != want || r.Filtered["unit"].Unproven == want {
		h.Fatalf("the step is skipped: %t, want %t; passes: %+v", got, want, state.PassesOf(h.view(), h.link.ID, testFile))
	}
}

// propose opens a pull request that a review keeps from merging.
func (h *history) propose(branch string, changes tree) {
	h.branches = append(h.branches, branch)
	h.forge.Push(repo, branch, changes)
	h.deliver(h.forge.OpenPullRequest(repo, "ann", branch))
	h.deliver(h.forge.Review(repo, len(h.branches), "bob", false))
}

func TestStepIsSkippedOnlyAfterAPass(t *testing.T) {
	example(t, tree{testFile: onBoth + unitStep}, func(h *history) {
		h.pushGuide(false) // it has never run
		h.pushGuide(false) // it is still running
		h.work(1000)
		h.pushGuide(true)
		h.work(1000)

		h.pushToMain(tree{"api/code": "good too"}, "Change the code")
		h.must(&state.CancelRun{Run: h.latest().ID})
		h.work(1000)
		h.pushGuide(false)
		h.work(1000)

		h.pushToMain(tree{"api/code": "good again"}, "Change the code [skip ci]")
		h.pushGuide(false)
		h.work(1000)

		h.pushToMain(tree{testFile: onBoth + strings.Replace(unitStep, "api/code", "api/code docs/guide", 1)}, "Change the step")
		h.expectSkipped(false)
		h.work(1000)
		h.pushToMain(tree{testFile: "# comment\n" + h.tree(h.main)[testFile]}, "Move the step")
		h.expectSkipped(true)
	})
}

func TestPassOutlivesItsRun(t *testing.T) {
	example(t, tree{testFile: onBoth + unitStep}, func(h *history) {
		h.pushGuide(false)
		h.work(1000)
		r := h.latest()
		h.must(&state.ArchiveRuns{Runs: []state.ArchivedRun{{ID: r.ID, Index: r.Index}}})
		h.elect()
		h.pushGuide(true)
	})
}

func TestPassOfAPullRequestServesOnlyUnprotectedRuns(t *testing.T) {
	example(t, tree{testFile: onBoth + unitStep}, func(h *history) {
		h.propose("first", tree{"docs/guide": "first"})
		h.expectSkipped(false)
		h.work(1000)
		h.propose("second", tree{"docs/guide": "second"})
		h.expectSkipped(true)
		h.pushGuide(false)
	})
}

// Production runs the files of the last pass, so a step that deploys must run although older files have passed too.
func TestBranchContinuesFromItsLastPass(t *testing.T) {
	example(t, tree{testFile: onBoth + unitStep}, func(h *history) {
		h.pushGuide(false)
		h.work(1000)
		h.pushToMain(tree{"api/code": "good too"}, "Change the code")
		h.work(1000)
		h.pushToMain(tree{"api/code": "good"}, "Revert the change [skip ci]")
		h.pushGuide(false)
	})
}

func TestEvidenceFollowsChildRuns(t *testing.T) {
	const lint = "  - { id: lint, run: check docs/guide }\n"
	for name, c := range map[string]struct{ trigger, more, child, lacks string }{
		"the same commit":          {trigger: `{ workflow: unit, ref: "${{ run.sha }}" }`},
		"the same branch":          {trigger: `{ workflow: unit, ref: "${{ ref.branch }}" }`},
		"no ref":                   {trigger: "unit"},
		"a named branch":           {trigger: "{ workflow: unit, ref: main }", lacks: "ran another commit"},
		"a named branch, a test":   {trigger: "{ workflow: unit, ref: main }", more: lint},
		"not awaited":              {trigger: `{ workflow: unit, ref: "${{ run.sha }}", wait: false }`, lacks: "does not wait"},
		"all skipped":              {trigger: `{ workflow: unit, ref: "${{ run.sha }}" }`, child: "{ run: prepare, skip: later }", lacks: "every step was skipped"},
		"not started":              {trigger: "missing, soft_fail: true", lacks: "has no run"},
		"a grandchild":             {trigger: `{ workflow: unit, ref: "${{ run.sha }}" }`, child: "{ id: inner, trigger: leaf }"},
		"a grandchild on a branch": {trigger: "unit", child: "{ id: inner, trigger: { workflow: leaf, ref: main } }", lacks: "step inner ran another commit"},
	} {
		t.Run(name, func(t *testing.T) {
			const check = "{ run: check api/code }"
			config := tree{
				testFile:             onBoth + "steps:\n  - { id: unit, trigger: " + c.trigger + " }\n" + c.more,
				".slipway/unit.yaml": defaults + "steps: [" + cmp.Or(c.child, check) + "]",
				".slipway/leaf.yaml": defaults + "steps: [" + check + "]",
			}
			example(t, config, func(h *history) {
				h.propose("topic", tree{"api/code": "good too"})
				h.work(1000)
				r := h.latest()
				why := evidence.Of(r).NotRun
				if r.State != ci.RunPassed || (why == "") != (c.lacks == "") || !strings.Contains(why, c.lacks) {
					h.Errorf("the run is %s and lacks %q, want %q", r.State, why, c.lacks)
				}
			})
		})
	}
}

func TestChildSeesItsParentsEvent(t *testing.T) {
	for name, ref := range map[string]string{"by commit": "run.sha", "by branch": "ref.branch"} {
		t.Run(name, func(t *testing.T) {
			config := tree{
				testFile: onBoth + `steps: [{ id: unit, trigger: { workflow: unit, ref: "${{ ` + ref + ` }}" } }]`,
				".slipway/unit.yaml": defaults + `steps:
  - { run: prepare }
  - { run: check api/code, if: 'pr.base == "main" && pr.number != ""' }
  - { run: check api/code, if: 'run.previous_sha != ""' }`,
			}
			example(t, config, func(h *history) {
				h.propose("topic", tree{"api/code": "broken"})
				h.work(1000)
				proposed := h.latest().State
				h.pushToMain(tree{"api/code": "broken"}, "Break the code")
				h.work(1000)
				if proposed != ci.RunFailed || h.latest().State != ci.RunFailed {
					h.Errorf("broken code: the pull request's run is %s, and the push's %s", proposed, h.latest().State)
				}
			})
		})
	}
}

func TestChildRunsItsParentsCommitAfterTheBranchHasMoved(t *testing.T) {
	config := tree{
		testFile:             onBoth + "steps: [{ run: prepare }, { id: unit, trigger: unit }]",
		".slipway/unit.yaml": defaults + "steps: [{ run: check api/code }]",
	}
	example(t, config, func(h *history) {
		h.pushToMain(tree{"api/code": "broken"}, "Break the code")
		broken := h.latest().ID
		h.pushToMain(tree{"api/code": "good too"}, "Fix the code")
		h.work(1000)
		if h.view().Run(broken).State != ci.RunFailed || h.latest().State != ci.RunPassed {
			h.Errorf("the broken commit's run is %s, and the fixed one's %s", h.view().Run(broken).State, h.latest().State)
		}
	})
}

func TestSkippedTriggerIsEvidenceOnlyIfItsPassWas(t *testing.T) {
	config := tree{
		testFile:             onBoth + "steps: [{ id: unit, if_changed: [api], trigger: { workflow: unit, wait: false } }]",
		".slipway/unit.yaml": defaults + "steps: [{ run: prepare }]",
	}
	example(t, config, func(h *history) {
		h.pushGuide(false)
		h.work(1000)
		h.pushGuide(true)
		h.work(1000)
		if evidence.Of(h.latest()).NotRun == "" {
			h.Error("the run is evidence")
		}
	})
}

func TestMistakeInAFileKeepsTheSandbox(t *testing.T) {
	const serviceFile = ".slipway/service.yaml"
	config := (&project{}).files()
	example(t, config, func(h *history) {
		h.propose("topic", tree{"api/code": "good too"})
		expect := func(live bool, after string) {
			h.Helper()
			h.wait(time.Second)
			if h.view().Sandbox(h.link.ID, 1).Live() != live {
				h.Fatalf("after %s, the sandbox is %+v", after, h.view().Sandbox(h.link.ID, 1))
			}
		}
		h.work(1000)
		expect(true, "the first build")
		h.pushToPull(1, tree{testFile: config[testFile] + "mistake: ["})
		expect(true, "a mistake in the workflow")
		h.pushToPull(1, tree{testFile: config[testFile], serviceFile: config[serviceFile] + "mistake: true\n"})
		expect(true, "a mistake in the service file")
		h.pushToPull(1, tree{serviceFile: ""})
		expect(false, "the removal of the service file")
	})
}
