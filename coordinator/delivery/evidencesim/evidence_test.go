// Package evidencesim checks on random histories that green means tested. Its oracle knows nothing of filters, reuse or evidence:
// it executes every test on the tree that was merged or released.
package evidencesim

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

var histories = flag.Int("evidence.histories", 50, "how many random histories to check")

const (
	actionsPerHistory = 16
	mainRef           = forge.BranchPrefix + "main"
)

// history is one random sequence of pushes and pull requests.
type history struct {
	*cluster
	random  *rand.Rand
	project *project
	events  []string
	edits   int
	// main is the last commit of the default branch that was delivered, and branches has the branch of each pull request.
	main     string
	branches []string
	bases    []string
	// seen counts what has happened, so that the test cannot pass by merging, releasing or skipping nothing.
	seen map[string]int
}

func TestWhateverIsMergedOrReleasedPassesItsTests(t *testing.T) {
	t.Parallel()
	seed := testkit.Seed(t)
	seen := map[string]int{}
	for i := range *histories {
		t.Run(strconv.Itoa(i), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { play(t, rand.New(rand.NewPCG(seed, uint64(i))), seen) })
		})
	}
	t.Log(seen)
	for _, what := range []string{"merge", "release", "sandbox", "skip", "reuse", "failure"} {
		if seen[what] == 0 {
			t.Errorf("no history has a %s", what)
		}
	}
}

func play(t *testing.T, random *rand.Rand, seen map[string]int) {
	h := &history{random: random, project: newProject(random), seen: seen}
	files := h.project.files()
	for _, name := range slices.Concat(codeFiles, otherFiles) {
		files[name] = "good"
	}
	h.cluster = newCluster(t, h.project.dir, files)
	defer h.stop()
	defer func() {
		if t.Failed() {
			t.Logf("%+v\n%s", *h.project, strings.Join(h.events, "\n"))
		}
	}()
	h.main = h.head(mainRef)
	for range actionsPerHistory {
		h.act()
		h.work(pick(random, []int{0, 1, 3, 1000, 1000}))
	}
	h.work(1000)
	h.repair()
	h.count()
}

func (h *history) note(format string, args ...any) {
	h.events = append(h.events, fmt.Sprintf(format, args...))
}

func (h *history) head(ref string) string {
	commit, err := h.forge.Commit(h.Context(), repo, ref)
	h.check(err)
	return commit.SHA
}

// change returns a random edit of a commit: one that breaks, fixes, or is harmless.
func (h *history) change(commit string) tree {
	h.edits++
	bad := slices.DeleteFunc(slices.Clone(codeFiles), func(name string) bool { return strings.HasPrefix(h.tree(commit)[name], "good") })
	tested := pick(h.random, pick(h.random, h.project.tests).reads)
	switch n := h.random.IntN(10); {
	case n < 4 && len(bad) > 0:
		return tree{pick(h.random, bad): pick(h.random, []string{"good", fmt.Sprint("good ", h.edits)})}
	case n < 3:
		return tree{tested: fmt.Sprint("broken ", h.edits)}
	case n < 5:
		return tree{tested: fmt.Sprint("clash ", h.edits)}
	case n < 8:
		return tree{pick(h.random, []string{"api/code", pick(h.random, codeFiles)}): fmt.Sprint("good ", h.edits)}
	default:
		return tree{pick(h.random, otherFiles): fmt.Sprint("text ", h.edits)}
	}
}

func (h *history) openPulls() (numbers []int) {
	for i := range h.branches {
		if h.view().Head(h.link.ID, ci.PullRef(i+1)).Open() {
			numbers = append(numbers, i+1)
		}
	}
	return numbers
}

func (h *history) act() {
	open, active := h.openPulls(), h.activeRuns()
	switch n := h.random.IntN(20); {
	case n < 5 || n >= 18:
		h.openPull()
	case n < 6 && len(open) > 0:
		number := pick(h.random, open)
		h.pushToPull(number, h.change(h.head(forge.BranchPrefix+h.branches[number-1])))
	case n < 9 && len(open) > 0:
		h.withdraw(pick(h.random, open))
	case n == 9 && len(active) > 0:
		run := pick(h.random, active)
		h.note("cancel %s", run.ID)
		h.must(&state.CancelRun{Run: run.ID})
	case n == 10:
		h.note("new leader")
		h.elect()
	case n == 11 && len(h.project.tests) < 3:
		h.project.addTest(h.random)
		h.pushToMain(h.project.files(), "Add a test")
	case n == 12:
		h.pushToMain(h.change(h.main), "Change files [skip ci]")
	default:
		h.pushToMain(h.change(h.main), "Change files")
	}
}

func (h *history) pushToMain(changes tree, message string) {
	e := h.forge.Push(repo, "main", changes)
	h.forge.SetMessage(repo, e.After, message)
	h.note("main %.7s %s: %.80v", e.After, message, changes)
	h.main = e.After
	h.deliver(e)
}

func (h *history) openPull() {
	branch := fmt.Sprint("topic-", len(h.branches)+1)
	h.branches = append(h.branches, branch)
	h.bases = append(h.bases, h.main)
	changes := h.change(h.main)
	h.note("%s %.7s: %v", branch, h.forge.Push(repo, branch, changes).After, changes)
	h.deliver(h.forge.OpenPullRequest(repo, "ann", branch))
	// Without a review that asks for changes, a pull request would merge before its sandbox could become outdated.
	if strings.HasPrefix(changes["api/code"], "good") && h.random.IntN(4) > 0 {
		h.deliver(h.forge.Review(repo, len(h.branches), "bob", false))
	}
}

func (h *history) pushToPull(number int, changes tree) {
	branch := h.branches[number-1]
	h.note("%s %.7s: %v", branch, h.forge.Push(repo, branch, changes).After, changes)
	h.deliver(h.forge.PullRequestEvent(repo, number, forge.ActionSynchronize))
}

// withdraw takes back all changes of a pull request, and leaves one to the manual.
func (h *history) withdraw(number int) {
	h.edits++
	changes := maps.Clone(h.tree(h.bases[number-1]))
	maps.DeleteFunc(changes, func(name, text string) bool {
		return h.tree(h.head(forge.BranchPrefix + h.branches[number-1]))[name] == text
	})
	changes["docs/guide"] = fmt.Sprint("text ", h.edits)
	h.pushToPull(number, changes)
}

// work executes up to limit attempts in random order, and asks the oracle about every result.
func (h *history) work(limit int) {
	idle := 0
	for round := 0; idle < 3; round++ {
		if round == 2000 {
			h.Fatal("the cluster does not come to rest")
		}
		before := h.view().Index()
		queued := h.advance()
		h.checkMerges()
		h.checkReleases()
		switch {
		case len(queued) > 0 && limit == 0:
			return
		case len(queued) > 0:
			limit--
			idle = 0
			attempt := pick(h.random, queued)
			if h.view().Run(attempt.Run).Step(attempt.Step).State == ci.StepQueued {
				h.execute(attempt)
			}
		case h.view().Index() == before:
			idle++
			h.wait(2 * time.Second)
			h.checkMerges()
		default:
			idle = 0
		}
	}
	h.checkSandboxes()
}

func failing(files tree) (failed [][]string) {
	return slices.DeleteFunc(testsOf(files), func(reads []string) bool { return passes(reads, files) })
}

// checkMerges judges the commits that the queue has added to the default branch. A pull request may
// leave a broken branch broken only if it changes no file that a test reads: `paths` and linked directories exist for that.
func (h *history) checkMerges() {
	for h.head(mainRef) != h.main {
		commit := h.head(mainRef)
		before, after := h.tree(h.main), h.tree(commit)
		h.note("merged %.7s", commit)
		h.seen["merge"]++
		touched := slices.ContainsFunc(slices.Concat(testsOf(after)...), func(name string) bool { return before[name] != after[name] })
		startsAlways := h.project.dir == "" && !h.project.paths
		failed := failing(after)
		if len(failed) > 0 && (touched || startsAlways) {
			h.Fatalf("commit %.7s was merged, and its tests of %v fail", commit, failed)
		}
		h.main = commit
		h.deliver(h.forge.SetRef(repo, mainRef, commit))
	}
}

func (h *history) checkReleases() {
	for _, r := range h.view().Releases("api") {
		if r.Trust != ci.TrustProtected {
			continue
		}
		failed := failing(h.tree(r.Source.SHA))
		if len(failed) > 0 {
			h.Fatalf("commit %.7s was released, and its tests of %v fail", r.Source.SHA, failed)
		}
	}
}

// checkSandboxes runs when nothing is left to do. A sandbox serves the code of its pull request, unless the latest build has not passed.
func (h *history) checkSandboxes() {
	for i := range h.branches {
		s := h.view().Service(serviceKey(i + 1))
		if s == nil || s.Removing || s.Current == 0 {
			continue
		}
		h.seen["sandbox"]++
		served := h.view().Release(h.view().Deployment(s.Key, s.Current).Release).Source.SHA
		head := h.view().Head(h.link.ID, ci.PullRef(i+1))
		unbuilt := slices.ContainsFunc(head.Checks, func(c ci.Check) bool { return c.Run != "" && h.view().Run(c.Run).State != ci.RunPassed })
		if !head.Open() || (!unbuilt && h.tree(served)["api/code"] != h.tree(head.Commit)["api/code"]) {
			h.Fatalf("the sandbox of pull request %d serves %.7s, and its head is %.7s", i+1, served, head.Commit)
		}
	}
}

// repair fixes every file. Refusing everything would satisfy the oracle, so that commit must be released.
func (h *history) repair() {
	changes := tree{}
	for _, name := range codeFiles {
		changes[name] = "good at last"
	}
	h.pushToMain(changes, "Fix everything")
	fixed := h.main
	h.work(1000)
	if !slices.ContainsFunc(h.view().Releases("api"), func(r *service.Release) bool { return r.Source.SHA == fixed }) {
		h.Fatalf("commit %.7s passes its tests and was not released: %+v", fixed, h.view().Builds())
	}
}

func serviceKey(pull int) service.Key {
	return service.Key{Environment: "preview", Service: "api", Sandbox: state.SandboxName(pull)}
}

func (h *history) count() {
	h.seen["release"] += len(h.view().Releases("api"))
	h.view().RunsDesc("", func(r *ci.Run) bool {
		h.seen["skip"] += len(r.Unchanged)
		for _, s := range r.Steps {
			if s.ReusedFrom() != nil {
				h.seen["reuse"]++
			}
			if s.State == ci.StepFailed {
				h.seen["failure"]++
			}
		}
		return true
	})
}
