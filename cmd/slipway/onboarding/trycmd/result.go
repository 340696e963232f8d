package trycmd

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The states of pb.TryWorkflow and pb.TryJob that do not fail a try.
const (
	stateSelected = "selected"
	stateLeftOut  = "left_out"
	stateUntried  = "untried"
)

func fails(w *pb.TryWorkflow) bool {
	return !slices.Contains([]string{stateSelected, stateLeftOut, stateUntried}, w.GetState())
}

// The results of a try.
const (
	resultPassed     = "passed"
	resultFailed     = "failed"
	resultIncomplete = "incomplete"
	resultNothingRan = "nothing_ran"
)

// outcome is what a try has found out.
type outcome struct {
	// decided has the last state of each run.
	decided *pb.StartTryResponse
	// generated means that the workflow is not the project's. replaced then has the decisions on the project's own.
	generated bool
	replaced  []*pb.TryWorkflow
	// lacksTests means that a workflow could have been generated, but that no tests were found for it.
	lacksTests bool
}

func (o *outcome) all() []*pb.TryWorkflow { return slices.Concat(o.decided.GetWorkflows(), o.replaced) }

func (o *outcome) started() []*pb.TryWorkflow {
	return slices.DeleteFunc(slices.Clone(o.decided.GetWorkflows()), func(w *pb.TryWorkflow) bool { return w.GetRun() == nil })
}

// runsTwice reports whether both events have a run of a file.
func (o *outcome) runsTwice(file string) bool {
	return len(slices.DeleteFunc(o.started(), func(w *pb.TryWorkflow) bool { return w.GetFile() != file })) > 1
}

// result is the output of `slipway try -o json`.
type result struct {
	Result   string `json:"result"`
	ExitCode int    `json:"exit_code"`
	Event    string `json:"event,omitempty"`
	// Generated means that the one workflow is the one that init would write.
	Generated bool              `json:"generated"`
	Runs      []json.RawMessage `json:"runs"`
	Workflows []workflowResult  `json:"workflows"`
	LeftOut   []omission        `json:"left_out"`
}

// workflowResult is a workflow that has run or should have. State is that of its run, or else invalid or refused.
type workflowResult struct {
	File   string `json:"file"`
	Event  string `json:"event,omitempty"`
	State  string `json:"state"`
	Reason string `json:"reason,omitempty"`
	Run    string `json:"run,omitempty"`
	// WithheldSecrets has the tenant's secrets that its jobs read, and found empty.
	WithheldSecrets []string `json:"withheld_secrets,omitempty"`

	decision *pb.TryWorkflow
}

// omission is a workflow, or one of its jobs, that has not run.
type omission struct {
	File   string `json:"file"`
	Job    string `json:"job,omitempty"`
	Reason string `json:"reason"`
	// Untried means that it may be a test, so that the try is incomplete.
	Untried bool `json:"untried,omitempty"`
}

func (o *outcome) result() (*result, error) {
	r := &result{Event: o.decided.GetEvent(), Generated: o.generated, Runs: []json.RawMessage{}, Workflows: []workflowResult{}, LeftOut: []omission{}}
	type step struct{ file, id string }
	reached := map[step]bool{} // by either event
	ran := false
	for _, w := range o.all() {
		r.addOmissions(w)
		if fails(w) {
			r.Workflows = append(r.Workflows, workflowResult{File: w.GetFile(), Event: w.GetEvent(), State: w.GetState(), Reason: w.GetReason(), decision: w})
			r.ExitCode = cmp.Or(r.ExitCode, cli.ExitLint)
		}
		if w.GetRun() == nil {
			continue
		}
		err := r.addRun(w)
		if err != nil {
			return nil, err
		}
		for _, s := range w.GetRun().GetSteps() {
			ran = ran || len(s.GetAttempts()) > 0
			reached[step{w.GetFile(), s.GetId()}] = reached[step{w.GetFile(), s.GetId()}] || s.GetState() != string(ci.StepSkipped)
		}
	}
	// A job that one event skips is no omission if the other event runs it. Otherwise it is listed once.
	slices.SortStableFunc(r.LeftOut, func(a, b omission) int { return cmp.Compare(rank(a), rank(b)) })
	listed := map[step]bool{}
	r.LeftOut = slices.DeleteFunc(r.LeftOut, func(left omission) bool {
		key := step{left.File, left.Job}
		redundant := listed[key] || reached[key] && !left.Untried
		listed[key] = true
		return redundant
	})
	switch {
	case r.ExitCode != cli.ExitOK:
		r.Result = resultFailed
	case slices.ContainsFunc(r.LeftOut, func(left omission) bool { return left.Untried }):
		r.Result, r.ExitCode = resultIncomplete, cli.ExitIncomplete
	case ran:
		r.Result = resultPassed
	default:
		r.Result, r.ExitCode = resultNothingRan, cli.ExitUsage
	}
	return r, nil
}

// rank orders the omissions that make a try incomplete before the others.
func rank(o omission) int {
	if o.Untried {
		return 0
	}
	return 1
}

func (r *result) addRun(w *pb.TryWorkflow) error {
	run := w.GetRun()
	raw, err := cli.ToJSON(run)
	r.Runs = append(r.Runs, raw)
	entry := workflowResult{File: w.GetFile(), Event: w.GetEvent(), State: run.GetState(), Run: run.GetId(), WithheldSecrets: w.GetWithheldSecrets(), decision: w}
	allLeftOut := run.GetReason() == string(ci.ReasonUnsupported)
	if run.GetExitCode() != cli.ExitOK && !allLeftOut {
		entry.Reason = runview.Cause(run)
		r.ExitCode = cmp.Or(r.ExitCode, int(run.GetExitCode()))
	}
	r.Workflows = append(r.Workflows, entry)
	return err
}

// addOmissions lists what a decision leaves out, except the jobs that the user has not selected.
func (r *result) addOmissions(w *pb.TryWorkflow) {
	add := func(job, reason string, untried bool) {
		if reason != actions.OtherCombination {
			r.LeftOut = append(r.LeftOut, omission{File: w.GetFile(), Job: job, Reason: reason, Untried: untried})
		}
	}
	switch {
	case fails(w):
	case w.GetRun() != nil:
		for _, s := range w.GetRun().GetSteps() {
			reason := ci.Reason(s.GetReason())
			if s.GetState() == string(ci.StepSkipped) && reason != ci.ReasonSkippedByUser {
				add(s.GetId(), actions.ExplainSkip(reason, s.GetMessage()), reason == ci.ReasonUntried)
			}
		}
	case len(w.GetJobs()) == 0:
		add("", w.GetReason(), w.GetState() == stateUntried)
	default:
		for _, job := range w.GetJobs() {
			add(job.GetId(), cmp.Or(job.GetReason(), w.GetReason()), job.GetState() == stateUntried)
		}
	}
}
