package servicecmd

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/remote"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/promotionview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// jobPoll is how often a run is checked while a command waits for it.
const jobPoll = 500 * time.Millisecond

// JobCommand returns `slipway job`.
func JobCommand(env *cli.Env) *cobra.Command {
	return cli.Noun("job", "Inspect, start and cancel the jobs of hosted services",
		jobListCommand(env),
		jobHistoryCommand(env),
		jobLogsCommand(env),
		jobStartCommand(env),
		jobCancelCommand(env),
	)
}

// jobTarget is the job, and optionally the run, that a command acts on.
type jobTarget struct {
	target
	api    slipwayv1connect.ProcessServiceClient
	job    string
	number int32
}

// parse reads ENV JOB [NUMBER], and connects.
func (t *jobTarget) parse(ctx context.Context, env *cli.Env, args []string) (err error) {
	if len(args) < 2 {
		return cli.Usagef("name an environment and a job; `slipway job ls ENV` lists the jobs")
	}
	if t.job = args[1]; len(args) > 2 {
		n, err := strconv.ParseUint(args[2], 10, 31)
		if t.number = int32(n); err != nil || n == 0 {
			return cli.Usagef("NUMBER must be the number of a run, not %q", args[2])
		}
	}
	t.api, err = t.processes(ctx, env, args[0])
	return err
}

func (t *jobTarget) runs(ctx context.Context) (*pb.ListJobRunsResponse, error) {
	return t.api.ListJobRuns(ctx, &pb.ListJobRunsRequest{
		Environment: t.environment, Service: t.service, Sandbox: t.sandbox, Tenant: t.tenant, Job: t.job, Number: t.number,
	})
}

// watch calls see with the selected run, or else the latest, until see returns true.
func (t *jobTarget) watch(ctx context.Context, see func(*pb.JobRun) (bool, error)) error {
	for failing := time.Duration(0); ; {
		res, err := t.runs(ctx)
		switch {
		case ci.KindOf(err) == ci.Unavailable && failing < remote.ReconnectFor:
			failing += jobPoll
		case err != nil:
			return err
		case len(res.GetRuns()) == 0:
			return ci.Errorf(ci.NotFound, "job %s has not run yet", t.job)
		default:
			t.number, failing = res.GetRuns()[0].GetNumber(), 0
			if done, err := see(res.GetRuns()[0]); done || err != nil {
				return err
			}
		}
		if !retry.Pause(ctx, jobPoll) {
			return ctx.Err()
		}
	}
}

func runNumber(r *pb.JobRun) string { return strconv.Itoa(int(r.GetNumber())) }

// outcome returns a run's state, and the first line of its message.
func outcome(r *pb.JobRun) string {
	text := strings.ReplaceAll(r.GetState(), "_", " ")
	if r.GetState() == string(service.JobCanceled) && r.GetCanceledBy() != "" {
		text += " by " + r.GetCanceledBy()
	}
	if line, _, _ := strings.Cut(r.GetMessage(), "\n"); line != "" {
		text += ": " + strings.TrimSuffix(line, "; last output:")
	}
	return text
}

func jobListCommand(env *cli.Env) *cobra.Command {
	var t target
	cmd := &cobra.Command{
		Use:     "ls ENV",
		Aliases: []string{"list"},
		Short:   "List a service's jobs with their next and latest runs",
		Args:    oneEnvironment,
		RunE: func(cmd *cobra.Command, args []string) error {
			api, err := t.processes(cmd.Context(), env, args[0])
			if err != nil {
				return err
			}
			req := &pb.ListJobsRequest{Environment: t.environment, Service: t.service, Sandbox: t.sandbox, Tenant: t.tenant}
			res, err := api.ListJobs(cmd.Context(), req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetJobs(), (*pb.Job).GetName, func() error { return printJobs(env, res.GetJobs()) })
		},
	}
	t.bind(cmd)
	return cmd
}

func printJobs(env *cli.Env, jobs []*pb.Job) error {
	var rows [][]string
	for _, job := range jobs {
		schedule, next, last, result := cmp.Or(job.GetSchedule(), "manual"), "-", "never", "-"
		if job.GetSchedule() != "" && !strings.HasPrefix(schedule, "@every") {
			schedule += " (" + job.GetTimezone() + ")"
		}
		if at := job.GetNextAt(); at != nil {
			next = at.AsTime().Local().Format("2006-01-02 15:04:05 MST")
		}
		if r := job.GetLastRun(); r != nil {
			last, result = render.Ago(r.GetCreatedAt(), time.Now()), outcome(r)
		}
		rows = append(rows, []string{job.GetName(), schedule, next, last, result})
	}
	return render.Table(env.Out, []string{"JOB", "SCHEDULE", "NEXT", "LAST", "RESULT"}, rows)
}

func jobHistoryCommand(env *cli.Env) *cobra.Command {
	var t jobTarget
	cmd := &cobra.Command{
		Use:   "history ENV JOB",
		Short: "List the last 50 runs of a job",
		Long:  `List the last 50 runs of a job, newest first. The job "run" has the commands of "slipway service run".`,
		Args:  cli.Exactly(2, "an environment and a job"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := t.parse(cmd.Context(), env, args); err != nil {
				return err
			}
			res, err := t.runs(cmd.Context())
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetRuns(), runNumber, func() error { return printRuns(env, res.GetRuns()) })
		},
	}
	t.bind(cmd)
	return cmd
}

func printRuns(env *cli.Env, runs []*pb.JobRun) error {
	var rows [][]string
	for _, r := range runs {
		took, code, result := "-", "-", outcome(r)
		if r.GetStartedAt() != nil && r.GetDone() {
			took = r.GetFinishedAt().AsTime().Sub(r.GetStartedAt().AsTime()).Round(100 * time.Millisecond).String()
		}
		if r.ExitCode != nil {
			code = strconv.Itoa(int(r.GetExitCode()))
		}
		if n := r.GetMissedTicks(); n > 0 {
			result += fmt.Sprintf(" (missed ticks before it: %d)", n)
		}
		if n := r.GetSkippedTicks(); n > 0 {
			result += fmt.Sprintf(" (ticks skipped meanwhile: %d)", n)
		}
		rows = append(rows, []string{
			runNumber(r), render.Ago(r.GetCreatedAt(), time.Now()), cmp.Or(r.GetBy(), "schedule"), cmp.Or(r.GetRelease(), "-"), took, code, result,
		})
	}
	return render.Table(env.Out, []string{"RUN", "CREATED", "BY", "RELEASE", "TOOK", "EXIT", "RESULT"}, rows)
}

func jobLogsCommand(env *cli.Env) *cobra.Command {
	var t jobTarget
	var o logsOptions
	cmd := &cobra.Command{
		Use:   "logs ENV JOB [NUMBER]",
		Short: "Print the output of a job's run",
		Long:  "Print the output of a job's latest run, or of the run with a number, with secrets masked.",
		Args:  cli.AtMost(3),
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.follow && (env.Output == "json" || env.Output == "yaml") {
				return cli.Usagef("--follow prints lines as they arrive; use -o jsonl or table")
			}
			if err := t.parse(cmd.Context(), env, args); err != nil {
				return err
			}
			if t.job == service.OneOff {
				return cli.Usagef("the output of one-off commands is not kept")
			}
			return t.printLogs(cmd.Context(), env, &o)
		},
	}
	t.bind(cmd)
	cmd.Flags().BoolVarP(&o.follow, "follow", "f", false, "keep printing new lines until the run has finished")
	cmd.Flags().BoolVar(&o.timestamps, "timestamps", false, "start each line with its time")
	return cmd
}

// printLogs reads the run's state before its lines, so the last read has all of them.
func (t *jobTarget) printLogs(ctx context.Context, env *cli.Env, o *logsOptions) error {
	console, err := cli.Service(env, slipwayv1connect.NewConsoleServiceClient)
	if err != nil {
		return err
	}
	req := &pb.StreamServiceLogsRequest{
		Environment: t.environment, Service: t.service, Sandbox: t.sandbox, Tenant: t.tenant, Tail: new(int32(service.MaxLogLines)),
	}
	return t.watch(ctx, func(r *pb.JobRun) (bool, error) {
		last := r.GetDone() || !o.follow
		if req.Instance = r.GetInstance(); r.GetStartedAt() == nil {
			if last {
				return true, ci.Errorf(ci.NotFound, "run %d of job %s has no output (%s)", r.GetNumber(), t.job, render.OneLine(outcome(r)))
			}
			return false, nil
		}
		_, err := o.stream(ctx, env, console, req)
		switch kind := ci.KindOf(err); {
		case kind == ci.NotFound && r.GetDone():
			fmt.Fprintf(env.Err, "run %d printed nothing, or its output is no longer kept\n", r.GetNumber())
			return true, nil
		case kind == ci.Unavailable && !last:
			return false, nil
		}
		return last, err
	})
}

func jobStartCommand(env *cli.Env) *cobra.Command {
	var t jobTarget
	var wait bool
	cmd := &cobra.Command{
		Use:   "start ENV JOB",
		Short: "Start a job now",
		Long: `Start a run of a job with the deployed release. The schedule does not change.
A job that has an unfinished run cannot be started.`,
		Example: `  slipway job start prod cleanup --wait`,
		Args:    cli.Exactly(2, "an environment and a job"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := t.parse(cmd.Context(), env, args); err != nil {
				return err
			}
			res, err := t.api.StartJob(cmd.Context(), &pb.StartJobRequest{
				Environment: t.environment, Service: t.service, Sandbox: t.sandbox, Tenant: t.tenant, Job: t.job,
			})
			if err != nil {
				return promotionview.Refusal(err)
			}
			run := res.GetRun()
			if t.number = run.GetNumber(); wait {
				return t.await(cmd.Context(), env)
			}
			return env.Print(run, runNumber(run), env.Line("started run %d of job %s", run.GetNumber(), t.job))
		},
	}
	t.bind(cmd)
	cmd.Flags().BoolVar(&wait, "wait", false, "wait for the run, and exit with an error unless it succeeds")
	return cmd
}

// await shows a run's progress and its outcome.
func (t *jobTarget) await(ctx context.Context, env *cli.Env) error {
	var run *pb.JobRun
	err := t.watch(ctx, func(r *pb.JobRun) (bool, error) {
		if !r.GetDone() && !env.Quiet && outcome(r) != outcome(run) {
			fmt.Fprintf(env.Err, "run %d: %s\n", r.GetNumber(), render.OneLine(outcome(r)))
		}
		run = r
		return r.GetDone(), nil
	})
	if err != nil {
		return err
	}
	err = env.Print(run, runNumber(run), func() error {
		_, output, _ := strings.Cut(run.GetMessage(), "\n")
		_, err := fmt.Fprintf(env.Out, "run %d of job %s %s\n", run.GetNumber(), t.job, render.OneLine(outcome(run)))
		for line := range strings.Lines(output) {
			fmt.Fprintln(env.Out, "  "+render.LogLine(strings.TrimSuffix(line, "\n")))
		}
		return err
	})
	switch state := service.JobState(run.GetState()); {
	case err != nil:
		return err
	case state == service.JobCanceled:
		return &cli.ExitError{Code: 3}
	case state.Failing():
		return &cli.ExitError{Code: 1}
	}
	return nil
}

func jobCancelCommand(env *cli.Env) *cobra.Command {
	var t jobTarget
	cmd := &cobra.Command{
		Use:   "cancel ENV JOB [NUMBER]",
		Short: "Stop a job's run",
		Long:  "Stop the unfinished run of a job. Its container gets the stop signal, and is killed after the grace period.",
		Args:  cli.AtMost(3),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := t.parse(cmd.Context(), env, args); err != nil {
				return err
			}
			res, err := t.api.CancelJob(cmd.Context(), &pb.CancelJobRequest{
				Environment: t.environment, Service: t.service, Sandbox: t.sandbox, Tenant: t.tenant, Job: t.job, Number: t.number,
			})
			if err != nil {
				return promotionview.Refusal(err)
			}
			run := res.GetRun()
			return env.Print(run, runNumber(run), env.Line("canceled run %d of job %s", run.GetNumber(), t.job))
		},
	}
	t.bind(cmd)
	return cmd
}
