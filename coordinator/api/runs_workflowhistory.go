package api

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	recentRuns    = 30  // in a RunHistory
	homeWorkflows = 500 // in GetHome
	// These limit the lists of WorkflowDetails.
	detailBranches = 20
	detailSteps    = 200
	detailRuns     = 10
)

// runHistory collects the latest runs of a workflow or a branch. Add them newest first.
type runHistory struct{ runs []*ci.Run }

func (h *runHistory) full() bool { return len(h.runs) == recentRuns }

func (h *runHistory) add(r *ci.Run) {
	if !h.full() {
		h.runs = append(h.runs, r)
	}
}

func (h *runHistory) render() *pb.RunHistory {
	m := &pb.RunHistory{Latest: summaryRow(h.runs[0])}
	var tally runTally
	for _, r := range h.runs {
		tally.add(r)
		result := &pb.RunResult{
			Id: string(r.ID), Number: int32(r.Number), State: string(r.State), Branch: builtBranch(r), CreatedAt: timestamppb.New(r.CreatedAt),
		}
		if r.State.Terminal() && !r.StartedAt.IsZero() {
			result.Seconds = runSeconds(r)
		}
		m.Runs = append(m.Runs, result)
	}
	m.Stats = tally.stats(h.runs[len(h.runs)-1].CreatedAt)
	return m
}

// builtBranch returns the branch that a run says something about. An uploaded work tree may differ from its branch.
func builtBranch(r *ci.Run) string {
	if r.Source.Archive != "" {
		return ""
	}
	return r.Source.Branch
}

func summarizeWorkflow(v *state.View, w workflowState) *pb.WorkflowSummary {
	history := runHistory{state.LatestOfWorkflow(v, w.tenant, w.key, recentRuns)}
	return &pb.WorkflowSummary{
		WorkflowKey: string(w.key), History: history.render(),
		Broken: brokenBranch(w.state), DefaultBranch: branchStateMessage(w.state).GetRun(), Removed: w.state.Removed,
	}
}

// addWorkflows adds the summaries of workflows.
func (s dashboardService) addWorkflows(ctx context.Context, v *state.View, workflows []workflowState, res *pb.GetHomeResponse) {
	var all []*pb.WorkflowSummary
	for _, w := range workflows {
		all = append(all, summarizeWorkflow(v, w))
	}
	slices.SortFunc(all, func(a, b *pb.WorkflowSummary) int {
		return cmp.Or(
			cmp.Compare(min(b.GetBroken().GetFailures(), 1), min(a.GetBroken().GetFailures(), 1)),
			cmp.Compare(b.GetHistory().GetLatest().GetId(), a.GetHistory().GetLatest().GetId()),
		)
	})
	res.Workflows = all[:min(len(all), homeWorkflows)]
	res.OmittedWorkflows = int32(len(all) - len(res.GetWorkflows()))
	var latest []*pb.Run
	for _, w := range res.GetWorkflows() {
		latest = append(latest, cmp.Or(w.GetDefaultBranch(), w.GetHistory().GetLatest()))
	}
	s.a.explainRows(ctx, v, latest)
}

// workflowDetails collects a WorkflowDetails. Add the runs newest first.
type workflowDetails struct {
	v        *state.View
	runs     []*pb.Run
	branches map[string]*runHistory
	states   map[string]state.BranchState
	steps    map[string]*stepTally
}

// stepTally counts the runs of a step, or of all steps of a matrix.
type stepTally struct {
	counts  *pb.StepStats
	seconds []float64
}

// stepOutcome is what a step, or all steps of a matrix, did in one run.
type stepOutcome struct {
	name          string // for display; may be empty
	failed, flaky bool
	seconds       float64 // of the slowest passed attempt
}

func newWorkflowDetails(v *state.View) *workflowDetails {
	return &workflowDetails{v: v, branches: map[string]*runHistory{}, states: map[string]state.BranchState{}, steps: map[string]*stepTally{}}
}

func (d *workflowDetails) add(r *ci.Run) {
	if len(d.runs) < detailRuns {
		d.runs = append(d.runs, summaryRow(r))
	}
	branch := builtBranch(r)
	if d.branches[branch] == nil {
		d.branches[branch] = &runHistory{}
		d.states[branch] = state.BranchStateOf(d.v, r, branch)
	}
	d.branches[branch].add(r)
	for name, outcome := range stepOutcomes(r) {
		if d.steps[name] == nil {
			d.steps[name] = &stepTally{counts: &pb.StepStats{Step: name, Name: valid(outcome.name)}}
		}
		d.steps[name].add(r, outcome)
	}
}

// stepOutcomes returns the outcomes of the steps that have passed or failed on an agent.
func stepOutcomes(r *ci.Run) map[string]stepOutcome {
	outcomes := map[string]stepOutcome{}
	for i, s := range r.Steps {
		last := s.Last()
		if last == nil || last.Reused != nil {
			continue
		}
		passed := last.State == ci.AttemptSucceeded
		if !passed && !commandFailed(last) {
			continue
		}
		name := cmp.Or(r.Workflow.Steps[i].Group(), s.ID)
		outcome := outcomes[name]
		outcome.name = groupName(&r.Workflow.Steps[i])
		if passed {
			changed := len(s.Override.Params) > 0 || len(s.Override.Env) > 0
			flaky := !changed && slices.ContainsFunc(s.Attempts, func(a *ci.Attempt) bool {
				return commandFailed(a) && !r.PrecedesCleanRetry(s, a)
			})
			outcome.flaky = outcome.flaky || flaky
			outcome.seconds = max(outcome.seconds, attemptSeconds(last))
		} else {
			outcome.failed = true
		}
		outcomes[name] = outcome
	}
	return outcomes
}

// groupName returns a step's name without the combination or the shard that follows it in parentheses.
func groupName(def *ci.Step) string {
	name, _, _ := strings.Cut(def.Name, " (")
	if def.Variant == nil {
		return def.Name
	}
	// A name that contains a value of the matrix does not describe the other combinations.
	for _, value := range def.Variant.Matrix {
		if strings.Contains(name, value) {
			return ""
		}
	}
	return name
}

// commandFailed is false for an attempt that was lost with its host, which is not the step's fault.
func commandFailed(a *ci.Attempt) bool {
	return a.State == ci.AttemptFailed || a.State == ci.AttemptTimedOut
}

func attemptSeconds(a *ci.Attempt) float64 {
	if a.StartedAt.IsZero() {
		return 0
	}
	return a.FinishedAt.Sub(a.StartedAt).Seconds()
}

func (t *stepTally) add(r *ci.Run, outcome stepOutcome) {
	t.counts.Runs++
	if outcome.failed {
		t.counts.Failed++
	} else {
		t.seconds = append(t.seconds, outcome.seconds)
	}
	if outcome.flaky {
		t.counts.Flaky++
		t.counts.LastFlakyRun = cmp.Or(t.counts.GetLastFlakyRun(), string(r.ID))
	}
}

func (d *workflowDetails) render() *pb.WorkflowDetails {
	m := &pb.WorkflowDetails{Runs: d.runs}
	names := slices.SortedFunc(maps.Keys(d.branches), func(a, b string) int {
		if d.states[a].IsDefault == d.states[b].IsDefault {
			return cmp.Compare(d.branches[b].runs[0].ID, d.branches[a].runs[0].ID)
		}
		if d.states[a].IsDefault {
			return -1
		}
		return 1
	})
	for _, name := range names[:min(len(names), detailBranches)] {
		history := d.branches[name].render()
		history.State = branchStateMessage(d.states[name])
		m.Branches = append(m.Branches, history)
	}
	m.OmittedBranches = int32(len(names) - len(m.GetBranches()))
	for _, step := range d.steps {
		step.counts.MedianSeconds, step.counts.P95Seconds = percentiles(step.seconds)
		m.Steps = append(m.Steps, step.counts)
	}
	slices.SortFunc(m.GetSteps(), func(a, b *pb.StepStats) int {
		return cmp.Or(cmp.Compare(b.GetFlaky(), a.GetFlaky()), cmp.Compare(b.GetMedianSeconds(), a.GetMedianSeconds()), cmp.Compare(a.GetStep(), b.GetStep()))
	})
	m.Steps = m.GetSteps()[:min(len(m.GetSteps()), detailSteps)]
	return m
}
