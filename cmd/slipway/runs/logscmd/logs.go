// Package logscmd implements `slipway logs`.
package logscmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// gcPercent trades some memory for a quarter of the collections: each line of a log is garbage once it is printed.
const gcPercent = 400

type options struct {
	log             runview.LogOptions
	timestamps, raw bool
	service         string
}

// Command returns `slipway logs`.
func Command(env *cli.Env) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "logs [RUN[/STEP[#NUMBER]]]",
		Short: "Print the logs of a run or step",
		Long: `Print the log of one step, or of every step of a run. RUN defaults to "latest", the newest
run. The latest attempt is shown unless you add #NUMBER. Without #NUMBER, --follow
continues with the step's retries.

Control sequences other than colors are removed unless you pass --raw.
On a terminal, --follow also shows unfinished lines, such as prompts.

For --from, each agent message counts as a line. So does each fragment of a line that
was printed in pieces or is longer than 16 KiB.`,
		Example: `  slipway logs --follow
  slipway logs latest/test
  slipway logs ci#12/test --tail 50
  slipway logs latest/test --service db --follow
  slipway logs ci#12/test#1 --raw > first-attempt.log`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ref, err := runview.ParseRef(runview.RunArg(args))
			if err != nil {
				return err
			}
			if cmd.Flags().Changed("from") && (o.log.From < 1 || o.log.Tail > 0 || ref.Step == "") {
				return cli.Usagef("--from takes a line number, starting at 1, in the log of one step, and cannot be used with --tail")
			}
			if o.service != "" && (ref.Step == "" || o.log.From > 0 || o.timestamps) {
				return cli.Usagef("--service needs one step, as in latest/test, and cannot be used with --from or --timestamps")
			}
			cl, err := env.Client()
			if err != nil {
				return err
			}
			defer debug.SetGCPercent(debug.SetGCPercent(gcPercent))
			commit := ""
			if o.log.Follow && ref.Step == "" {
				commit, err = runview.CommitOf(cmd.Context(), env, cl, ref.Run)
			}
			if err != nil {
				return err
			}
			if commit != "" {
				_, err = runview.FollowCommit(cmd.Context(), env, cl, ref.Run, commit, func(run *pb.Run) error {
					return runLogs(cmd.Context(), env, cl, runview.Ref{Run: run.GetId()}, o)
				})
				return err
			}
			if ref.Run, err = runview.ResolveRef(cmd.Context(), env, cl, ref, runview.ToRead); err != nil {
				return err
			}
			if ref.Step == "" {
				return runLogs(cmd.Context(), env, cl, ref, o)
			}
			if err := stepLog(cmd.Context(), env, cl, ref, o, ""); err != nil {
				return err
			}
			return logHint(cmd.Context(), env, cl, ref)
		},
	}
	f := cmd.Flags()
	f.BoolVarP(&o.log.Follow, "follow", "f", false, "stream the log until it ends")
	f.Int32Var(&o.log.Tail, "tail", 0, "start `N` lines before the end")
	f.Int64Var(&o.log.From, "from", 0, "start at line `N` of one step's log")
	f.StringVar(&o.service, "service", "", "print the log of the step's service `ID` instead")
	f.BoolVar(&o.timestamps, "timestamps", false, "prefix each line with its time")
	f.BoolVar(&o.raw, "raw", false, "print the exact bytes, including control characters, without prefixes or agent messages")
	return cmd
}

// logHint says on standard error why the step did not pass, where its log may
// not: standard output is the log's alone.
func logHint(ctx context.Context, env *cli.Env, cl *slipway.Client, ref runview.Ref) error {
	if env.Quiet || env.Output != "table" {
		return nil
	}
	run, _, err := runview.GetRun(ctx, cl, ref.Run)
	if err != nil {
		return err
	}
	step, err := runview.FindStep(run, ref.Step)
	if err != nil {
		return err
	}
	for _, h := range runview.Hints([]*pb.Step{step}) {
		fmt.Fprintln(env.Err, "hint: "+h)
	}
	attempts := step.GetAttempts()
	if ref.Attempt == 0 && len(attempts) > 1 && step.GetState() == string(ci.StepQueued) {
		ref.Attempt = attempts[len(attempts)-2].GetNumber()
		fmt.Fprintf(env.Err, "hint: the retry has not started; `slipway logs %s` shows the previous attempt\n", ref)
	}
	return nil
}

// stepLog prints one attempt's log.
func stepLog(ctx context.Context, env *cli.Env, cl *slipway.Client, ref runview.Ref, o options, prefix string) error {
	out := bufio.NewWriterSize(env.Out, 64<<10)
	o.log.Page = out.Flush
	endLines := func() {}
	if o.log.Follow {
		o.log.Retried = func(attempt int32) error {
			endLines()
			err := out.Flush()
			if !env.Quiet {
				fmt.Fprintf(env.Err, "step %s is retried: attempt %d\n", ref.Step, attempt)
			}
			return err
		}
	}
	if env.Output == "json" || env.Output == "jsonl" || env.Output == "yaml" {
		return readLog(ctx, env, cl, ref, o, func(r *pb.LogRecord) error {
			line, err := cli.ToJSON(r)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(out, "%s\n", line)
			return err
		})
	}
	var broken error
	scr := runview.NewScreen(env.Out, env.Style(env.Out))
	defer scr.Beginning("", "")
	lines := runview.LineWriter{Stamp: o.timestamps, Emit: func(text string) {
		if o.log.Follow {
			scr.Beginning("", "")
		}
		_, _ = out.WriteString(prefix) // a bufio.Writer repeats its first error
		_, _ = out.WriteString(text)
		broken = out.WriteByte('\n')
	}}
	endLines = lines.Flush
	if o.log.Follow && !o.raw {
		o.log.Page = func() error {
			err := out.Flush()
			scr.Beginning("", lines.Begun())
			return err
		}
	}
	err := readLog(ctx, env, cl, ref, o, func(r *pb.LogRecord) error {
		if !o.raw {
			if err := lines.Record(r); err != nil {
				return err
			}
			return broken
		}
		if r.GetStream() == "system" {
			return nil
		}
		_, err := out.Write(r.GetData())
		if !r.GetPartial() {
			err = out.WriteByte('\n')
		}
		return err
	})
	lines.Flush()
	return errors.Join(err, out.Flush())
}

// runLogs prints the logs of all steps: live and side by side with --follow, but one after
// the other where nothing says of which step a line is.
func runLogs(ctx context.Context, env *cli.Env, cl *slipway.Client, ref runview.Ref, o options) error {
	run, _, err := runview.GetRun(ctx, cl, ref.Run)
	if err != nil {
		return err
	}
	var lacking error
	if o.log.Follow && env.Output == "table" && !o.raw {
		var one sync.Mutex
		err := runview.FollowWith(ctx, env, cl, run, runview.Options{Mode: runview.Logs, NoExcerpts: true, Timestamps: o.timestamps, Tail: o.log.Tail, Incomplete: func(err error) {
			one.Lock()
			defer one.Unlock()
			lacking = errors.Join(lacking, err)
		}})
		code, isExit := errors.AsType[*cli.ExitError](err) // of the run; logs itself has not failed
		if err == nil || isExit && code.Code != cli.ExitInterrupted {
			return lacking
		}
		return err
	}
	told := map[string]bool{}
	show := func(run *pb.Run) error {
		err := attemptLogs(ctx, env, cl, run, o, told)
		o.log.Tail = 0 // later logs are new
		if ci.KindOf(err) == ci.Unavailable {
			lacking, err = errors.Join(lacking, err), nil
		}
		return err
	}
	if o.log.Follow {
		_, err = cl.Watch(ctx, run.GetId(), show)
	} else {
		err = show(run)
	}
	return errors.Join(err, lacking)
}

// shownAttempt returns the last attempt, or the one before it if the last is an automatic retry without a log.
func shownAttempt(attempts []*pb.Attempt) *pb.Attempt {
	last := attempts[len(attempts)-1]
	previous := attempts[max(0, len(attempts)-2)]
	if !runview.HasLog(last) && previous.GetGeneration() == last.GetGeneration() {
		return previous
	}
	return last
}

// attemptLogs prints the log of each step's last attempt, once. One that the store does
// not give, or not all of, keeps no other from being printed.
func attemptLogs(ctx context.Context, env *cli.Env, cl *slipway.Client, run *pb.Run, o options, told map[string]bool) error {
	st := env.Style(env.Out)
	var lacking error
	for _, s := range run.GetSteps() {
		if len(s.GetAttempts()) == 0 {
			continue
		}
		a := shownAttempt(s.GetAttempts())
		if told[a.GetId()] || !runview.HasLog(a) {
			continue
		}
		told[a.GetId()] = true
		prefix := st.Bold(s.GetId()) + st.Dim(" | ")
		err := stepLog(ctx, env, cl, runview.Ref{Run: run.GetId(), Step: s.GetId(), Attempt: a.GetNumber()}, o, prefix)
		if runview.LogWasDeleted(a, err) {
			fmt.Fprintf(env.Err, "warning: step %s: %v\n", s.GetId(), err)
		}
		switch {
		case err == nil || ci.KindOf(err) == ci.NotFound:
		case ci.KindOf(err) == ci.Unavailable:
			lacking = errors.Join(lacking, fmt.Errorf("step %s: %w", s.GetId(), err))
		default:
			return err
		}
	}
	return lacking
}
