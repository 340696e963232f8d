package trycmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The states of pb.TryWorkflow that the report tells apart.
const (
	stateSelected = "selected"
	stateLeftOut  = "left_out"
)

// The results of a try.
const (
	resultPassed     = "passed"
	resultFailed     = "failed"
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

func (o *outcome) started() []*pb.TryWorkflow {
	return slices.DeleteFunc(slices.Clone(o.decided.GetWorkflows()), func(w *pb.TryWorkflow) bool { return w.GetRun() == nil })
}

func (o *outcome) eventText() string {
	if o.decided.GetEvent() == string(ci.OnPush) {
		return "a push of a new branch"
	}
	return "a pull request to " + render.Text(o.decided.GetBaseBranch())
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
	State  string `json:"state"`
	Reason string `json:"reason,omitempty"`
	Run    string `json:"run,omitempty"`

	run *pb.Run
}

// omission is a workflow, or one of its jobs, that has not run.
type omission struct {
	File   string `json:"file"`
	Job    string `json:"job,omitempty"`
	Reason string `json:"reason"`
}

func (o *outcome) result() (*result, error) {
	r := &result{Event: o.decided.GetEvent(), Generated: o.generated, Runs: []json.RawMessage{}, Workflows: []workflowResult{}, LeftOut: []omission{}}
	ran := false
	for _, w := range slices.Concat(o.decided.GetWorkflows(), o.replaced) {
		switch w.GetState() {
		case stateLeftOut:
			r.LeftOut = append(r.LeftOut, omission{File: w.GetFile(), Reason: w.GetReason()})
		case stateSelected:
			err := r.addRun(w.GetFile(), w.GetRun())
			if err != nil {
				return nil, err
			}
			ran = ran || slices.ContainsFunc(w.GetRun().GetSteps(), func(s *pb.Step) bool { return len(s.GetAttempts()) > 0 })
		default:
			r.Workflows = append(r.Workflows, workflowResult{File: w.GetFile(), State: w.GetState(), Reason: w.GetReason()})
			r.ExitCode = cmp.Or(r.ExitCode, cli.ExitLint)
		}
	}
	switch {
	case r.ExitCode != cli.ExitOK:
		r.Result = resultFailed
	case ran:
		r.Result = resultPassed
	default:
		r.Result, r.ExitCode = resultNothingRan, cli.ExitUsage
	}
	return r, nil
}

func (r *result) addRun(file string, run *pb.Run) error {
	raw, err := cli.ToJSON(run)
	r.Runs = append(r.Runs, raw)
	r.Workflows = append(r.Workflows, workflowResult{File: file, State: run.GetState(), Reason: runview.Cause(run), Run: run.GetId(), run: run})
	r.ExitCode = cmp.Or(r.ExitCode, int(run.GetExitCode()))
	for _, s := range run.GetSteps() {
		if s.GetState() != string(ci.StepSkipped) {
			continue
		}
		reason := cmp.Or(s.GetMessage(), s.GetReason())
		if s.GetReason() == string(ci.ReasonIfFalse) {
			reason = "its condition is false: " + reason
		}
		r.LeftOut = append(r.LeftOut, omission{File: file, Job: s.GetId(), Reason: reason})
	}
	return err
}

// report prints the one result of the try, and returns its exit code.
func (t *try) report(ctx context.Context, out *outcome) error {
	r, err := out.result()
	if err != nil {
		return err
	}
	err = t.env.PrintValue(r, r.Result, func() error { return t.summarize(ctx, r) })
	if err != nil || r.ExitCode == cli.ExitOK {
		return err
	}
	exit := &cli.ExitError{Code: r.ExitCode}
	if r.Result == resultNothingRan {
		remedy := "`slipway run WORKFLOW --local --follow` runs one workflow whatever its triggers, and `slipway try -- COMMAND` a command"
		if t.env.OwnFleet != nil {
			remedy = "with `slipway dev` running, " + remedy
		}
		if out.lacksTests {
			remedy = "no tests were found; name their command, as in `slipway try -- make check`"
		}
		exit.Err = errors.New("nothing ran: " + remedy)
	}
	return exit
}

func (t *try) summarize(ctx context.Context, r *result) error {
	w, style := t.env.Out, t.env.Style(t.env.Out)
	for _, workflow := range r.Workflows {
		runview.PrintExcerpts(w, style, workflow.run)
	}
	printOmissions(w, r.LeftOut)
	if r.Result == resultNothingRan {
		return nil
	}
	fmt.Fprintln(w)
	for _, workflow := range r.Workflows {
		printWorkflow(w, style, workflow, r.Generated)
		if workflow.run.GetExitCode() != cli.ExitOK && t.env.OwnFleet == nil {
			runview.PrintLink(ctx, t.env, t.cl, workflow.run)
		}
	}
	if r.Result == resultFailed && len(r.Runs) > 0 && t.env.OwnFleet != nil {
		fmt.Fprintln(w, "hint: for `slipway logs` and the web UI, start `slipway dev`, which has these runs")
	}
	_, err := fmt.Fprintln(w, "the try has "+style.State(r.Result))
	return err
}

func printOmissions(w io.Writer, omissions []omission) {
	if len(omissions) > 0 {
		fmt.Fprintln(w, "\nleft out:")
	}
	for _, o := range omissions {
		name := o.File
		if o.Job != "" {
			name += " " + o.Job
		}
		fmt.Fprintf(w, "  %s: %s\n", render.Text(name), render.OneLine(o.Reason))
	}
}

func printWorkflow(w io.Writer, style render.Style, workflow workflowResult, generated bool) {
	name := render.Text(workflow.File)
	if generated {
		name = "the generated workflow"
	}
	line := name + ": " + style.State(workflow.State)
	if workflow.run.GetStartedAt() != nil {
		line += " in " + runview.Took(workflow.run, time.Now())
	}
	if workflow.Reason != "" {
		line += " (" + render.OneLine(workflow.Reason) + ")"
	}
	fmt.Fprintln(w, line)
	for _, hint := range runview.Hints(workflow.run.GetSteps()) {
		fmt.Fprintln(w, "hint: "+hint)
	}
}
