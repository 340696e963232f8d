package trycmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

// report prints the one result of the try, and returns its exit code.
func (t *try) report(ctx context.Context, out *outcome) error {
	r, err := out.result()
	if err != nil {
		return err
	}
	err = t.env.PrintValue(r, r.Result, func() error { return t.summarize(ctx, out, r) })
	if err != nil || r.ExitCode == cli.ExitOK {
		return err
	}
	exit := &cli.ExitError{Code: r.ExitCode}
	switch {
	case r.Result != resultNothingRan:
	case out.lacksTests:
		exit.Err = errors.New("nothing ran: no tests were found; name their command, as in `slipway try -- make check`")
	case len(t.names) > 0:
		exit.Err = errors.New("nothing ran: the jobs that you have named are left out")
	default:
		exit.Err = errors.New("nothing ran: `slipway try WORKFLOW` runs a workflow whatever its triggers, and `slipway try -- COMMAND` a command")
	}
	return exit
}

func (t *try) summarize(ctx context.Context, out *outcome, r *result) error {
	w, style := t.env.Out, t.env.Style(t.env.Out)
	if t.env.Quiet { // otherwise the failed jobs have printed their logs
		for _, workflow := range r.Workflows {
			runview.PrintExcerpts(w, style, workflow.decision.GetRun())
		}
	}
	printOmissions(w, "left out:", r.LeftOut, false)
	printOmissions(w, "left out, although they may be tests:", r.LeftOut, true)
	if r.Result == resultNothingRan {
		return nil
	}
	fmt.Fprintln(w)
	for _, workflow := range r.Workflows {
		t.printWorkflow(ctx, out, workflow)
	}
	verdict := "the try has " + style.State(r.Result)
	if r.Result == resultIncomplete {
		verdict = "the try is " + style.Paint("33", r.Result) + ": nothing failed, but a pull request would run more"
	}
	_, err := fmt.Fprintln(w, verdict)
	return err
}

func printOmissions(w io.Writer, title string, omissions []omission, untried bool) {
	omissions = slices.DeleteFunc(slices.Clone(omissions), func(o omission) bool { return o.Untried != untried })
	if len(omissions) > 0 {
		fmt.Fprintln(w, "\n"+title)
	}
	for _, o := range omissions {
		name := o.File
		if o.Job != "" {
			name += " " + o.Job
		}
		fmt.Fprintf(w, "  %s: %s\n", render.Text(name), render.OneLine(o.Reason))
	}
}

func (t *try) printWorkflow(ctx context.Context, out *outcome, workflow workflowResult) {
	w, run := t.env.Out, workflow.decision.GetRun()
	name := render.Text(workflow.File)
	switch {
	case out.generated:
		name = "the generated workflow"
	case out.runsTwice(workflow.File):
		name += " (" + eventOf(workflow.decision) + ")"
	}
	line := name + ": " + t.env.Style(w).State(workflow.State)
	if run.GetStartedAt() != nil {
		line += " in " + runview.Took(run, time.Now())
	}
	reason := workflow.Reason
	if run.GetFailure() != nil && !t.env.Quiet { // each job has printed its message
		reason = strings.Join(failedSteps(run), ", ")
	}
	if reason != "" {
		line += " (" + render.OneLine(reason) + ")"
	}
	fmt.Fprintln(w, line)
	for _, hint := range runview.Hints(run.GetSteps()) {
		fmt.Fprintln(w, "  hint: "+hint)
	}
	if len(workflow.WithheldSecrets) > 0 {
		fmt.Fprintf(w, "  these secrets were empty: %s; a try gets one with --secret NAME\n", strings.Join(workflow.WithheldSecrets, ", "))
	}
	if run.GetFailure() != nil && t.env.OwnFleet == nil {
		t.offerDetails(ctx, run)
	}
}

func failedSteps(run *pb.Run) (ids []string) {
	for _, s := range run.GetSteps() {
		if ci.StepState(s.GetState()).Failing() {
			ids = append(ids, s.GetId())
		}
	}
	return ids
}

// offerDetails says how to examine a failed run. The fleet must outlast the command.
func (t *try) offerDetails(ctx context.Context, run *pb.Run) {
	w := t.env.Out
	fmt.Fprintf(w, "  log:   slipway logs %s/%s\n", runview.ShortID(run.GetId()), run.GetFailure().GetStep())
	shell := runview.ShellCommand(run)
	if shell != "" {
		fmt.Fprintln(w, "  debug: "+shell)
	}
	if !render.IsTerminal(w) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	page, err := t.pageOf(ctx, run)
	if err == nil {
		fmt.Fprintln(w, "  page:  "+page)
	}
}

// pageOf returns the address of a run's page. For the fleet that a try has started, the address also signs the browser in.
func (t *try) pageOf(ctx context.Context, run *pb.Run) (string, error) {
	if t.env.TryFleet() == nil {
		return runview.PageURL(ctx, t.cl, run.GetId(), "")
	}
	users := slipway.Service(t.cl, slipwayv1connect.NewUserServiceClient)
	link, err := users.CreateSignInLink(ctx, &pb.CreateSignInLinkRequest{User: cli.DevUser, ClusterAdmin: true})
	return link.GetUrl() + "&next=/runs/" + url.PathEscape(run.GetId()), err
}
