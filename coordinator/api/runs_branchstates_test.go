package api

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// pushHistory plays pushes and runs against an API, and keeps a plain record of them.
type pushHistory struct {
	*fixture
	clock     time.Duration
	workflow  *ci.Workflow
	workflows []*recordedWorkflow
	commits   int
}

// recordedWorkflow is one file of one link. All of them have the name ci, and all links the directory name shop.
type recordedWorkflow struct {
	link ci.Repo
	file string
	runs []*recordedRun // oldest first
	// main has the commits in the order in which main was moved to them.
	main []*recordedCommit
}

type recordedCommit struct {
	sha  string
	runs []*recordedRun // oldest first
}

type recordedRun struct {
	id       ci.RunID
	sha      string
	onMain   bool
	complete bool
	state    ci.RunState
	seconds  float64
}

func newPushHistory(t *testing.T) *pushHistory {
	h := &pushHistory{fixture: newFixture(t)}
	start := time.Now().UTC().Add(-10 * 24 * time.Hour)
	first := h.store.View().Stamp().Cluster
	h.log.Stamp = func(uint64) state.Stamp {
		return state.Stamp{Wall: start.Add(h.clock), Cluster: first + ci.ClusterTime(h.clock)}
	}
	h.do(&state.RaiseLevel{Level: state.Level})
	const text = "name: ci\ndefaults: {executor: process}\nsteps: [{id: lint, run: x}, {id: test, run: x}]"
	workflow, problems := spec.Parse([]byte(text), spec.Options{})
	if problems.Err() != nil {
		t.Fatal(problems)
	}
	h.workflow = workflow
	for _, parent := range []string{"one", "two"} {
		url := "/srv/" + parent + "/shop"
		link := ci.Repo{ID: ci.RepoID(parent), Tenant: ci.DefaultTenant, Name: url, URL: url, DefaultBranch: "main"}
		h.do(&state.LinkRepo{Repo: link})
		h.setFiles(link, ".slipway/ci.yaml", ".slipway/nightly.yaml")
		for _, w := range h.store.View().Repo(link.ID).Workflows {
			h.do(&state.SetBadge{Repo: link.ID, File: w.File, ID: id.New()})
			h.workflows = append(h.workflows, &recordedWorkflow{link: link, file: w.File})
		}
	}
	return h
}

func (h *pushHistory) setFiles(link ci.Repo, files ...string) {
	automation := &state.Automation{}
	for _, file := range files {
		automation.Workflows = append(automation.Workflows, ci.RepoWorkflow{File: file, Name: "ci"})
	}
	h.do(&state.AdvanceRepo{ID: link.ID, Automation: automation})
}

func (h *pushHistory) newCommit() string {
	h.commits++
	return fmt.Sprintf("%04x", h.commits) + strings.Repeat("0", 36)
}

// start creates a run as the link's worker or RunRepo would.
func (h *pushHistory) start(w *recordedWorkflow, event ci.TriggerEvent, branch, sha string, only ...string) *recordedRun {
	h.t.Helper()
	req := submit.Request{
		Tenant: w.link.Tenant, Actor: ci.System, Workflow: h.workflow, HostPaths: true, Only: only,
		Source:  ci.Source{Repo: w.link.URL, SHA: sha, Ref: "refs/heads/" + branch, Branch: branch},
		Trigger: &ci.Trigger{Repo: w.link.ID, Event: event, File: w.file},
	}
	if branch == "main" {
		req.Trust = ci.TrustProtected
	}
	res, err := h.api.cfg.Submitter.Submit(h.t.Context(), req)
	if err != nil {
		h.t.Fatal(err)
	}
	if branch == "main" && event == ci.OnPush {
		w.main = append(w.main, &recordedCommit{sha: sha})
	}
	return w.record(recordedRun{id: res.Run, sha: sha, onMain: branch == "main", complete: len(only) == 0})
}

func (h *pushHistory) runAgain(w *recordedWorkflow, earlier *recordedRun) *recordedRun {
	var res pb.RepeatRunResponse
	h.ask("secret-ada", "WorkflowService/RepeatRun", &pb.RepeatRunRequest{Run: string(earlier.id)}, &res)
	return w.record(recordedRun{id: ci.RunID(res.GetRun().GetId()), sha: earlier.sha, onMain: earlier.onMain, complete: earlier.complete})
}

func (w *recordedWorkflow) record(r recordedRun) *recordedRun {
	r.state = ci.RunQueued
	w.runs = append(w.runs, &r)
	for _, commit := range slices.Backward(w.main) {
		if r.onMain && commit.sha == r.sha {
			commit.runs = append(commit.runs, &r)
			break
		}
	}
	return &r
}

// work runs the pending steps, each for some time and after a longer wait. The last one decides the result.
func (h *pushHistory) work(r *recordedRun, each time.Duration, end ci.RunState) {
	h.t.Helper()
	pending := slices.DeleteFunc(slices.Clone(h.store.View().Run(r.id).Steps), func(s *ci.StepRun) bool { return s.State.Terminal() })
	for i, step := range pending {
		h.clock += 3 * each
		attempt := h.attempt(string(r.id), step.ID)
		h.clock += each
		r.seconds += each.Seconds()
		exit := 0
		if end == ci.RunFailed && i == len(pending)-1 {
			exit = 1
		}
		h.finish(string(r.id), step.ID, attempt, exit)
	}
	h.do(&state.SetRun{Run: r.id, State: end})
	r.state = end
}

// expected is the plain calculation of the state on main.
func (w *recordedWorkflow) expected() (current, result *recordedRun, failures int) {
	var counted []*recordedRun
	for _, commit := range w.main {
		counted = append(counted, commit.runs...)
	}
	for _, r := range slices.Backward(counted) {
		if !r.complete || r.state == ci.RunCanceled {
			continue
		}
		if current == nil {
			current = r
		}
		if result == nil && r.state != ci.RunQueued {
			result = r
		}
		if r.state == ci.RunPassed {
			break
		}
		if r.state == ci.RunFailed {
			failures++
		}
	}
	return current, result, failures
}

// expectedFigures is the plain calculation for the last 30 runs.
func (w *recordedWorkflow) expectedFigures() (passed, failed int32, middle float64) {
	var seconds []float64
	for _, r := range w.runs[max(0, len(w.runs)-30):] {
		switch r.state {
		case ci.RunPassed:
			passed++
		case ci.RunFailed:
			failed++
		default:
			continue
		}
		seconds = append(seconds, r.seconds)
	}
	slices.Sort(seconds)
	switch n := len(seconds); {
	case n == 0:
		return passed, failed, 0
	case n%2 == 1:
		return passed, failed, seconds[n/2]
	default:
		return passed, failed, (seconds[n/2-1] + seconds[n/2]) / 2
	}
}

func (r *recordedRun) name() string {
	if r == nil {
		return ""
	}
	return string(r.id)
}

func (h *pushHistory) summary(w *recordedWorkflow) *pb.WorkflowSummary {
	h.t.Helper()
	var home pb.GetHomeResponse
	h.ask("secret-ada", "DashboardService/GetHome", &pb.GetHomeRequest{Workflows: true}, &home)
	for _, row := range home.GetWorkflows() {
		latest := row.GetHistory().GetLatest()
		if latest.GetRepo() == w.link.URL && latest.GetWorkflowFile() == w.file {
			return row
		}
	}
	h.t.Fatalf("Home has no row for %s of %s", w.file, w.link.URL)
	return nil
}

func (h *pushHistory) badge(w *recordedWorkflow) string {
	return badgeService{h.api}.render(h.store.View(), h.store.View().Repo(w.link.ID), w.file).GetStatus()
}

// check compares Home, the workflow's page, the list that `slipway status` reads and the badge with the record.
func (h *pushHistory) check(w *recordedWorkflow, after string) {
	h.t.Helper()
	current, result, failures := w.expected()
	failure, badge := "", "no runs"
	switch {
	case failures > 0:
		failure, badge = result.name(), "failing"
	case result != nil:
		badge = "passing"
	}
	want := fmt.Sprintf("run %s, failure %s, %d in a row", current.name(), failure, failures)
	compare := func(place string, s *pb.BranchState) {
		h.t.Helper()
		got := fmt.Sprintf("run %s, failure %s, %d in a row", s.GetRun().GetId(), s.GetFailure().GetId(), s.GetFailures())
		if got != want {
			h.t.Fatalf("after %s, %s has %s; want %s", after, place, got, want)
		}
	}
	row := h.summary(w)
	compare("Home", &pb.BranchState{Run: row.GetDefaultBranch(), Failure: row.GetBroken().GetRun(), Failures: row.GetBroken().GetFailures()})
	var page pb.GetRunStatsResponse
	h.ask("secret-ada", "DashboardService/GetRunStats", &pb.GetRunStatsRequest{WorkflowKey: row.GetWorkflowKey(), Details: true}, &page)
	compare("the workflow's page", page.GetDetails().GetBranches()[0].GetState())
	var list pb.ListRunsResponse
	h.ask("secret-ada", "RunService/ListRuns", &pb.ListRunsRequest{WorkflowKey: row.GetWorkflowKey(), Branch: "main", BranchStates: true}, &list)
	listed := append(list.GetBranchStates(), nil)[0]
	compare("ListRuns", listed)
	if h.badge(w) != badge {
		h.t.Fatalf("after %s, the badge says %s; want %s", after, h.badge(w), badge)
	}

	passed, failed, middle := w.expectedFigures()
	stats := row.GetHistory().GetStats()
	if stats.GetPassed() != passed || stats.GetFailed() != failed || math.Abs(stats.GetMedianSeconds()-middle) > 1e-6 {
		h.t.Fatalf("after %s, the figures are %v; want %d passed, %d failed and a median of %g", after, stats, passed, failed, middle)
	}
	latest := row.GetHistory().GetLatest()
	seconds := w.runs[len(w.runs)-1].seconds
	if latest.GetDurationSeconds() != seconds || row.GetHistory().GetRuns()[0].GetSeconds() != seconds {
		h.t.Fatalf("after %s, the latest run has %gs in lists and %gs in the bars; want %g", after,
			latest.GetDurationSeconds(), row.GetHistory().GetRuns()[0].GetSeconds(), seconds)
	}
}

// act starts a random kind of run, and returns it with a description.
func (h *pushHistory) act(rng *rand.Rand, w *recordedWorkflow) (*recordedRun, string) {
	tip := w.main[len(w.main)-1].sha
	switch rng.IntN(7) {
	case 0:
		return h.start(w, ci.OnPush, "feature", h.newCommit()), "a push to another branch"
	case 1:
		return h.start(w, ci.OnPush, "main", w.main[rng.IntN(len(w.main))].sha), "a rollback of main"
	case 2:
		return h.start(w, ci.OnDispatch, "main", tip, "lint"), "a partial run"
	case 3:
		return h.start(w, ci.OnDispatch, "main", tip), "a manual run"
	case 4, 5:
		return h.runAgain(w, w.runs[rng.IntN(len(w.runs))]), "Run again"
	default:
		return h.start(w, ci.OnPush, "main", h.newCommit()), "a push"
	}
}

func TestStatesAndFiguresMatchAPlainCalculation(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	h := newPushHistory(t)
	type unfinished struct {
		w *recordedWorkflow
		r *recordedRun
	}
	var open []unfinished
	for _, w := range h.workflows {
		open = append(open, unfinished{w, h.start(w, ci.OnPush, "main", h.newCommit())})
	}
	for range 200 {
		w := h.workflows[rng.IntN(len(h.workflows))]
		r, action := h.act(rng, w)
		open = append(open, unfinished{w, r})
		h.check(w, action)
		for len(open) > 0 && rng.IntN(3) > 0 { // runs finish in any order
			i := rng.IntN(len(open))
			next := open[i]
			open = slices.Delete(open, i, i+1)
			end := []ci.RunState{ci.RunPassed, ci.RunPassed, ci.RunFailed, ci.RunFailed, ci.RunCanceled}[rng.IntN(5)]
			h.work(next.r, time.Duration(1+rng.IntN(300))*time.Second, end)
			h.check(next.w, "the end of a run")
		}
	}
}

func TestWhatLeavesAFailureOfMainStanding(t *testing.T) {
	t.Parallel()
	for name, afterFailure := range map[string]func(h *pushHistory, w *recordedWorkflow, passed, failed *recordedRun){
		"Run again on an older commit": func(h *pushHistory, w *recordedWorkflow, passed, _ *recordedRun) {
			h.work(h.runAgain(w, passed), time.Second, ci.RunPassed)
		},
		"a partial run": func(h *pushHistory, w *recordedWorkflow, _, failed *recordedRun) {
			h.work(h.start(w, ci.OnDispatch, "main", failed.sha, "lint"), time.Second, ci.RunPassed)
		},
		"many runs of other branches": func(h *pushHistory, w *recordedWorkflow, _, _ *recordedRun) {
			for range 210 {
				h.work(h.start(w, ci.OnPush, "feature", h.newCommit()), time.Second, ci.RunPassed)
			}
		},
		"a run that a client calls main": func(h *pushHistory, w *recordedWorkflow, _, _ *recordedRun) {
			run := h.submit(func(r *pb.SubmitRunRequest) {
				r.File, r.Repo, r.Sha, r.Branch = w.file, w.link.URL, h.newCommit(), "main"
			})
			h.work(&recordedRun{id: ci.RunID(run.GetId())}, time.Second, ci.RunPassed)
		},
		"a retry that has not finished": func(h *pushHistory, _ *recordedWorkflow, _, failed *recordedRun) {
			h.do(&state.RetryRun{Run: failed.id, Mode: state.RetryFailed})
		},
		"a retry with other variables": func(h *pushHistory, _ *recordedWorkflow, _, failed *recordedRun) {
			h.do(&state.RetryRun{Run: failed.id, Mode: state.RetryFailed, Env: map[string]string{"SKIP": "1"}})
			h.work(failed, time.Second, ci.RunPassed)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newPushHistory(t)
			w := h.workflows[0]
			passed := h.start(w, ci.OnPush, "main", h.newCommit())
			h.work(passed, time.Second, ci.RunPassed)
			failed := h.start(w, ci.OnPush, "main", h.newCommit())
			h.work(failed, time.Second, ci.RunFailed)
			afterFailure(h, w, passed, failed)
			broken := h.summary(w).GetBroken()
			if broken.GetRun().GetId() != failed.name() || h.badge(w) != "failing" {
				t.Errorf("Home has %v, and the badge says %s", broken, h.badge(w))
			}
		})
	}
}

func TestRunAgainOfAnArchivedCommitIsNotTheNewest(t *testing.T) {
	t.Parallel()
	h := newPushHistory(t)
	w := h.workflows[0]
	passed := h.start(w, ci.OnPush, "main", h.newCommit())
	h.work(passed, time.Second, ci.RunPassed)
	failed := h.start(w, ci.OnPush, "main", h.newCommit())
	h.work(failed, time.Second, ci.RunFailed)
	h.archive(0)
	h.work(h.runAgain(w, passed), time.Second, ci.RunPassed)
	if h.badge(w) != "failing" {
		t.Errorf("after a pass of the older commit, the badge says %s", h.badge(w))
	}
	h.work(h.runAgain(w, failed), time.Second, ci.RunPassed)
	if h.badge(w) != "passing" {
		t.Errorf("after a pass of the newest commit, the badge says %s", h.badge(w))
	}
}

func TestARemovedWorkflowIsNotBroken(t *testing.T) {
	t.Parallel()
	h := newPushHistory(t)
	w := h.workflows[0]
	h.work(h.start(w, ci.OnPush, "main", h.newCommit()), time.Second, ci.RunFailed)
	h.setFiles(w.link, h.workflows[1].file)
	row := h.summary(w)
	if !row.GetRemoved() || row.GetBroken() != nil || h.badge(w) != "removed" {
		t.Errorf("Home has %v, and the badge says %s", row, h.badge(w))
	}
}
