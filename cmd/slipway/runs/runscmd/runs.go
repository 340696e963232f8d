// Package runscmd implements `slipway runs`.
package runscmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/forges/clone"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/shellword"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Command returns `slipway runs`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("runs", "List, inspect, cancel and retry runs",
		listCommand(env), showCommand(env), openCommand(env), watchCommand(env), cancelCommand(env), retryCommand(env))
}

func listCommand(env *cli.Env) *cobra.Command {
	var req pb.ListRunsRequest
	var filters runFilters
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List runs, newest first",
		Example: `  slipway runs ls
  slipway runs ls --state failed --branch main -o json
  slipway runs ls --label order=1234 --since 24h`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := filters.apply(&req); err != nil {
				return err
			}
			cl, err := env.Client()
			if err != nil {
				return err
			}
			req.Tenant = env.Tenant
			if req.Sha, err = clone.Commit(cmd.Context(), req.GetSha()); err != nil {
				return err
			}
			if req.Before, err = fullID(cmd.Context(), env, cl, req.GetBefore()); err != nil {
				return err
			}
			res, err := runview.ListRuns(cmd.Context(), cl, &req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetRuns(), (*pb.Run).GetId, func() error { return runTable(env, res, cmd.LocalFlags()) })
		},
	}
	f := cmd.Flags()
	f.Int32Var(&req.Limit, "limit", 20, "show at most `N` runs, up to 500")
	f.StringVar(&req.Before, "before", "", "show only runs older than this `RUN`")
	f.StringVar(&req.State, "state", "", "show only runs in this `STATE`")
	f.StringVar(&req.Workflow, "workflow", "", "show only runs of this `WORKFLOW`")
	f.StringVar(&req.Branch, "branch", "", "show only runs of this `BRANCH`")
	f.StringVar(&req.CreatedBy, "created-by", "", "show only runs that `USER` started")
	f.StringVar(&req.Sha, "sha", "", "show only runs whose commit starts with `PREFIX`, or is a revision such as HEAD")
	f.StringVar(&req.Repository, "repo", "", "show only runs of the repository with this `NAME`, such as acme/shop")
	f.StringVar(&req.Agent, "agent", "", "show only runs that had a step on this `AGENT`, which may have been removed")
	f.StringArrayVar(&filters.labels, "label", nil, "show only runs with the label `KEY=VALUE` (repeatable; all must match)")
	f.StringVar(&filters.since, "since", "", "show only runs created at or after `TIME`, such as 24h, 7d, 2026-01-02 or 2026-01-02T15:04:05Z")
	f.StringVar(&filters.until, "until", "", "show only runs created before `TIME`")
	return cmd
}

// runFilters are the flags of a list that need parsing.
type runFilters struct {
	labels       []string
	since, until string
}

func (f *runFilters) apply(req *pb.ListRunsRequest) (err error) {
	req.Labels, err = cli.Pairs("--label", f.labels)
	if err != nil {
		return err
	}
	now := time.Now()
	req.Since, err = cli.ParseTime("--since", f.since, now)
	if err != nil {
		return err
	}
	req.Until, err = cli.ParseTime("--until", f.until, now)
	return err
}

// fullID returns the ID of the run with any name. An ID need not exist, because it only marks a place in the list.
func fullID(ctx context.Context, env *cli.Env, cl *slipway.Client, name string) (string, error) {
	if name == "" || id.Valid(strings.ToLower(name)) {
		return name, nil
	}
	resolved, err := runview.Resolve(ctx, env, cl, name, runview.ToRead)
	var run *pb.Run
	if err == nil {
		run, _, err = runview.GetRun(ctx, cl, resolved)
	}
	if err != nil && ci.KindOf(err) == ci.NotFound {
		return "", cli.Usagef("cannot use --before %q: %w", name, err)
	}
	return run.GetId(), err
}

// repeatedFlags returns the flags that were given, except --before, as they are typed in a shell.
func repeatedFlags(flags *pflag.FlagSet) string {
	var text strings.Builder
	flags.VisitAll(func(f *pflag.Flag) {
		if !f.Changed || f.Name == "before" {
			return
		}
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, value := range values {
			fmt.Fprintf(&text, " --%s %s", f.Name, shellword.Quote(value))
		}
	})
	return text.String()
}

func runTable(env *cli.Env, res *pb.ListRunsResponse, flags *pflag.FlagSet) error {
	defer func() {
		if res.GetNext() != "" && !env.Quiet {
			fmt.Fprintf(env.Err, "for older ones: slipway runs ls --before %s%s\n", res.GetNext(), repeatedFlags(flags))
		}
	}()
	if len(res.GetRuns()) == 0 {
		_, err := fmt.Fprintln(env.Out, "no runs")
		return err
	}
	st, now := env.Style(env.Out), time.Now()
	header := []string{"RUN", "WORKFLOW", "STATE", "COMMIT", "CREATED", "TOOK", "REPO", "AUTHOR", "SUBJECT"}
	serviceColumn := slices.Index(header, "REPO")
	withServices := slices.ContainsFunc(res.GetRuns(), func(r *pb.Run) bool { return r.GetService() != "" })
	if withServices {
		header = slices.Insert(header, serviceColumn, "SERVICE")
	}
	withCauses := slices.ContainsFunc(res.GetRuns(), func(r *pb.Run) bool { return runview.Cause(r) != "" })
	if withCauses {
		header = append(header, "WHY")
	}
	var rows [][]string
	for _, r := range res.GetRuns() {
		row := []string{
			runview.ShortID(r.GetId()), runview.Name(r), runview.State(st, r), runview.Commit(r), render.Ago(r.GetCreatedAt(), now),
			runview.Took(r, now), repoOf(r), cmp.Or(render.Author(r.GetChange()), "-"), runview.SubjectCell(env.Out, r),
		}
		if withServices {
			row = slices.Insert(row, serviceColumn, serviceOf(r))
		}
		if withCauses {
			row = append(row, render.Cell(env.Out, runview.Cause(r), 60))
		}
		rows = append(rows, row)
	}
	return render.Table(env.Out, header, rows)
}

// serviceOf returns a run's service, as ENVIRONMENT/SERVICE if the run has an environment.
func serviceOf(r *pb.Run) string {
	if r.GetService() == "" || r.GetEnvironment() == "" {
		return cmp.Or(r.GetService(), "-")
	}
	return r.GetEnvironment() + "/" + r.GetService()
}

func showCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "show [RUN]",
		Short: "Show a run and its steps",
		Long: `Show a run and its steps, with each step's CPU time and peak memory, the critical path, the error in the
logs of failed steps, and a hint for each failure reason. RUN defaults to the newest run.`,
		Example: `  slipway runs show ci#12
  slipway runs show HEAD`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if run, step, ok := strings.Cut(runview.RunArg(args), "/"); ok {
				return cli.Usagef("%q is a step: slipway step show %s/%s", args[0], run, step)
			}
			cl, err := env.Client()
			if err != nil {
				return err
			}
			name, err := runview.Resolve(cmd.Context(), env, cl, runview.RunArg(args), runview.ToRead)
			if err != nil {
				return err
			}
			run, err := runview.Diagnose(cmd.Context(), cl, name)
			if err != nil {
				return err
			}
			defer runview.PrintLink(cmd.Context(), env, cl, run)
			return env.Print(run, run.GetId(), func() error { return showRun(env, run) })
		},
	}
}

func showRun(env *cli.Env, r *pb.Run) error {
	st, now := env.Style(env.Out), time.Now()
	fmt.Fprintf(env.Out, "run       %s\nworkflow  %s\nstate     %s%s\n",
		st.Bold(r.GetId()), runview.Name(r), runview.State(st, r), runview.Because(r.GetReason(), r.GetMessage()))
	showChange(env, r)
	if job := r.GetForgeJob(); job != nil {
		fmt.Fprintf(env.Out, "job       %s\n", render.OneLine(job.GetName()+" of "+job.GetRepository()+" "+job.GetUrl()))
	}
	fmt.Fprintf(env.Out, "created   %s by %s\ntook      %s\n", render.Ago(r.GetCreatedAt(), now), r.GetCreatedBy(), runview.TimeSpent(r, now))
	if r.GetSavedSeconds() > 0 {
		fmt.Fprintf(env.Out, "saved     %s by reused results\n", runview.Saved(r))
	}
	if r.GetEnvironment() != "" {
		fmt.Fprintf(env.Out, "env       %s\n", r.GetEnvironment())
	}
	for _, lack := range r.GetDebug().GetLacks() {
		fmt.Fprintf(env.Out, "lacks     %s\n", render.OneLine(lack))
	}
	if r.GetNoCache() {
		fmt.Fprintln(env.Out, "cache     not used by build steps, and no results reused (--no-cache)")
	}
	if n := r.GetPullRequest(); n != 0 {
		fmt.Fprintf(env.Out, "event     %s #%d\n", r.GetEvent(), n)
	} else if event := r.GetEvent(); event != "" && event != "dispatch" {
		fmt.Fprintf(env.Out, "event     %s\n", event)
	}
	if r.GetTrust() != "" {
		fmt.Fprintf(env.Out, "trust     %s\n", r.GetTrust())
	}
	for _, k := range slices.Sorted(maps.Keys(r.GetParams())) {
		fmt.Fprintf(env.Out, "param     %s=%s\n", k, render.OneLine(r.GetParams()[k]))
	}
	for _, k := range slices.Sorted(maps.Keys(r.GetLabels())) {
		fmt.Fprintf(env.Out, "label     %s=%s\n", k, render.OneLine(r.GetLabels()[k]))
	}
	for _, k := range slices.Sorted(maps.Keys(r.GetVars())) {
		fmt.Fprintf(env.Out, "var       %s=%s\n", k, render.OneLine(ci.Cut(r.GetVars()[k], 200)))
	}
	for _, pin := range r.GetActions().GetPins() {
		fmt.Fprintf(env.Out, "uses      %s\n", render.OneLine(pin.GetRepo()+"@"+pin.GetRef()+" at "+pin.GetCommit()))
	}
	for _, in := range r.GetManualInputs() {
		input := ci.ManualInput{By: ci.Actor{Name: in.GetBy()}, What: in.GetWhat(), Run: ci.RunID(in.GetRun())}
		fmt.Fprintf(env.Out, "input     %s\n", render.OneLine(input.String()))
	}
	for _, w := range r.GetWarnings() {
		warning := ci.Warning{File: w.GetFile(), Line: int(w.GetLine()), Column: int(w.GetColumn()), Message: w.GetMessage()}
		fmt.Fprintf(env.Out, "warning   %s\n", render.OneLine(warning.String()))
	}
	fmt.Fprintln(env.Out)
	if err := stepTable(env, r); err != nil {
		return err
	}
	if err := runview.PrintPath(env.Out, r.GetCriticalPath()); err != nil {
		return err
	}
	runview.PrintExcerpts(env.Out, st, r)
	if all := runview.Hints(r.GetSteps()); len(all) > 0 && !env.Quiet {
		fmt.Fprintln(env.Out)
		for _, h := range all {
			fmt.Fprintf(env.Out, "hint      %s\n", h)
		}
	}
	if command := runview.ShellCommand(r); command != "" && !env.Quiet {
		fmt.Fprintf(env.Out, "debug     %s\n", command)
	}
	if command := runview.CleanRetryCommand(r); command != "" && !env.Quiet {
		fmt.Fprintf(env.Out, "clean     %s\n", command)
	}
	return nil
}

func showChange(env *cli.Env, r *pb.Run) {
	c := r.GetChange()
	commit := &pb.ChangeSummary{Subject: c.GetSubject(), Author: c.GetAuthor(), Unverified: c.GetUnverified()}
	for _, line := range [][2]string{
		{"repo", render.Text(c.GetRepository())},
		{"title", render.Text(c.GetPullRequestTitle())},
		{"commit", strings.TrimSpace(runview.Commit(r) + "  " + render.Subject(commit))},
		{"author", render.Author(c)},
	} {
		if line[1] != "" {
			fmt.Fprintf(env.Out, "%-9s %s\n", line[0], line[1])
		}
	}
}

func stepTable(env *cli.Env, r *pb.Run) error {
	st, now := env.Style(env.Out), time.Now()
	var rows [][]string
	steps := grouped(r.GetSteps())
	for i, s := range steps {
		id := s.GetId()
		if s.GetGroup() != "" {
			if id = "  " + id; i == 0 || steps[i-1].GetGroup() != s.GetGroup() {
				rows = append(rows, []string{s.GetGroup(), "", "", "", "", "", "", "", groupSummary(steps[i:])})
			}
		}
		if r.GetActions() != nil && s.GetName() != s.GetId() {
			name := ci.Cut(s.GetName(), 60)
			if name != s.GetName() {
				name += "..."
			}
			id += "  " + st.Dim(render.Text(name))
		}
		note := runview.Why(s.GetReason(), s.GetMessage())
		if note == "" && s.GetExpands() {
			note = "adds the jobs of its matrix"
		}
		if w := s.GetWaitReason(); w != nil {
			note = w.GetMessage()
		}
		if note == "" {
			note = runview.Progress(s)
		}
		agent, exit, cpu, memory := "-", "-", "-", "-"
		took := render.Span(s.GetStartedAt(), s.GetFinishedAt(), now)
		if n := len(s.GetAttempts()); n > 0 {
			a := s.GetAttempts()[n-1]
			agent, took = cmp.Or(a.GetAgent(), "-"), render.Span(a.GetStartedAt(), a.GetFinishedAt(), now)
			cpu, memory = runview.UsageCells(a)
			if a.ExitCode != nil {
				exit = fmt.Sprint(a.GetExitCode())
			}
		}
		rows = append(rows, []string{
			id, st.State(s.GetState()), fmt.Sprint(len(s.GetAttempts())), exit, agent,
			took, cpu, memory, note,
		})
	}
	return render.Table(env.Out, []string{"STEP", "STATE", "TRIES", "EXIT", "AGENT", "TOOK", "CPU", "MEMORY", "WHY"}, rows)
}

func watchCommand(env *cli.Env) *cobra.Command {
	var logs bool
	cmd := &cobra.Command{
		Use:   "watch [RUN]",
		Short: "Follow a run or a commit until it finishes, and exit with its exit code",
		Long: `Follow a run until it finishes, and exit with its exit code.

For HEAD or a commit ID, follow all runs of the commit, and exit with 0 only if all of them pass and no
workflow failed to start. -o json prints the run that decides the result. For HEAD, wait up to 15 seconds
for a run to start.`,
		Example: `  slipway runs watch HEAD
  slipway runs watch ci#12 --logs`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, err := env.Client()
			if err != nil {
				return err
			}
			options := func(run *pb.Run) runview.Options {
				if !logs {
					return runview.Options{Mode: runview.States}
				}
				return runview.Options{Mode: runview.Logs, Skip: runview.FinishedAttempts(run)}
			}
			name := runview.RunArg(args)
			commit, err := runview.CommitOf(cmd.Context(), env, cl, name)
			if err != nil {
				return err
			}
			if commit != "" {
				return runview.WatchCommit(cmd.Context(), env, cl, name, commit, options)
			}
			name, err = runview.Resolve(cmd.Context(), env, cl, name, runview.ToRead)
			if err != nil {
				return err
			}
			run, _, err := runview.GetRun(cmd.Context(), cl, name)
			if err != nil {
				return err
			}
			return runview.FollowWith(cmd.Context(), env, cl, run, options(run))
		},
	}
	cmd.Flags().BoolVar(&logs, "logs", false, "also stream the logs of unfinished attempts")
	return cmd
}

func cancelCommand(env *cli.Env) *cobra.Command {
	var req pb.CancelRunRequest
	cmd := &cobra.Command{
		Use:     "cancel RUN",
		Short:   "Cancel a run",
		Long:    `Cancel a run. Its finally steps still run unless you pass --hard.`,
		Example: `  slipway runs cancel ci#12 -m "wrong branch"`,
		Args:    cli.Exactly(1, "a run"),
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, err := env.Client()
			if err != nil {
				return err
			}
			if req.Run, err = runview.Resolve(cmd.Context(), env, cl, args[0], runview.ToChange); err != nil {
				return err
			}
			res, err := cl.Runs().CancelRun(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return runview.PrintChange(env, res.GetRun(), "run %s is %s", res.GetRun().GetId(), res.GetRun().GetState())
		},
	}
	cmd.Flags().StringVarP(&req.Reason, "message", "m", "", "`REASON` for the audit log")
	cmd.Flags().BoolVar(&req.Hard, "hard", false, "do not run the finally steps")
	return cmd
}
