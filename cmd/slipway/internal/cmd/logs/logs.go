// Package logs implements `slipway logs`.
package logs

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Command returns `slipway logs`.
func Command(env *cli.Env) *cobra.Command {
	var opt runview.LogOptions
	var stamps, raw bool
	cmd := &cobra.Command{
		Use:   "logs RUN[/STEP[#NUMBER]]",
		Short: "Print the log of a step, or of every step of a run",
		Args:  cli.Exactly(1, "a run or a step"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ref, err := runview.ParseRef(args[0])
			if err != nil {
				return err
			}
			if cmd.Flags().Changed("from") && (opt.From < 1 || opt.Tail > 0 || ref.Step == "") {
				return cli.Usagef("--from takes the number of a line, the first is 1, in the log of one step, and goes without --tail")
			}
			cl, err := env.Client()
			if err != nil {
				return err
			}
			if ref.Step == "" {
				return runLogs(cmd.Context(), env, cl, ref, opt, stamps, raw)
			}
			if err := stepLog(cmd.Context(), env, cl, ref, opt, stamps, raw, ""); err != nil {
				return err
			}
			return logHint(cmd.Context(), env, cl, ref)
		},
	}
	f := cmd.Flags()
	f.BoolVarP(&opt.Follow, "follow", "f", false, "go on until the log ends")
	f.Int32Var(&opt.Tail, "tail", 0, "begin this many lines before the end")
	f.Int64Var(&opt.From, "from", 0, "begin at the line with this number; a part of a line that was printed bit by bit, or is longer than 16 KiB, counts, too, and so does a word of the agent")
	f.BoolVar(&stamps, "timestamps", false, "put each line's time before it")
	f.BoolVar(&raw, "raw", false, "the bytes as they are, control characters too: no prefixes, no word of the agent itself")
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
	return nil
}

// stepLog prints one attempt's log.
func stepLog(ctx context.Context, env *cli.Env, cl *slipway.Client, ref runview.Ref, opt runview.LogOptions, stamps, raw bool, prefix string) error {
	out := bufio.NewWriterSize(env.Out, 64<<10)
	opt.Page = out.Flush
	if env.Output == "json" || env.Output == "jsonl" || env.Output == "yaml" {
		return runview.ReadLog(ctx, cl, ref, opt, func(r *pb.LogRecord) error {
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
	lines := runview.LineWriter{Stamp: stamps, Emit: func(text string) {
		scr.Beginning("", "")
		if _, err := fmt.Fprintln(out, prefix+text); err != nil {
			broken = err
		}
	}}
	if opt.Follow && !raw {
		opt.Page = func() error {
			err := out.Flush()
			scr.Beginning("", lines.Begun())
			return err
		}
	}
	err := runview.ReadLog(ctx, cl, ref, opt, func(r *pb.LogRecord) error {
		if !raw {
			if err := lines.Record(r); err != nil {
				return err
			}
			return broken
		}
		if r.GetStream() == "system" {
			return nil
		}
		data := r.GetData()
		if !r.GetPartial() {
			data = append(data, '\n')
		}
		_, err := out.Write(data)
		return err
	})
	lines.Flush()
	return errors.Join(err, out.Flush())
}

// runLogs prints the logs of all steps: live and side by side with --follow, but one after
// the other where nothing says of which step a line is.
func runLogs(ctx context.Context, env *cli.Env, cl *slipway.Client, ref runview.Ref, opt runview.LogOptions, stamps, raw bool) error {
	run, _, err := runview.GetRun(ctx, cl, ref.Run)
	if err != nil {
		return err
	}
	var lacking error
	if opt.Follow && env.Output == "table" && !raw {
		var one sync.Mutex
		err := runview.FollowWith(ctx, env, cl, run, runview.Options{Mode: runview.Logs, Timestamps: stamps, Tail: opt.Tail, Incomplete: func(err error) {
			one.Lock()
			defer one.Unlock()
			lacking = errors.Join(lacking, err)
		}})
		var code *cli.ExitError // of the run; logs itself has not failed
		if err == nil || errors.As(err, &code) && code.Code != cli.ExitInterrupted {
			return lacking
		}
		return err
	}
	told := map[string]bool{}
	show := func(run *pb.Run) error {
		err := attemptLogs(ctx, env, cl, run, opt, stamps, raw, told)
		opt.Tail = 0 // later logs are new
		if ci.KindOf(err) == ci.Unavailable {
			lacking, err = errors.Join(lacking, err), nil
		}
		return err
	}
	if opt.Follow {
		_, err = cl.Watch(ctx, run.GetId(), show)
	} else {
		err = show(run)
	}
	return errors.Join(err, lacking)
}

// attemptLogs prints the log of each step's last attempt, once. One that the store does
// not give, or not all of, keeps no other from being printed.
func attemptLogs(ctx context.Context, env *cli.Env, cl *slipway.Client, run *pb.Run, opt runview.LogOptions, stamps, raw bool, told map[string]bool) error {
	st := env.Style(env.Out)
	var lacking error
	for _, s := range run.GetSteps() {
		if len(s.GetAttempts()) == 0 {
			continue
		}
		a := s.GetAttempts()[len(s.GetAttempts())-1]
		if told[a.GetId()] || !runview.HasLog(a) {
			continue
		}
		told[a.GetId()] = true
		prefix := st.Bold(s.GetId()) + st.Dim(" | ")
		err := stepLog(ctx, env, cl, runview.Ref{Run: run.GetId(), Step: s.GetId(), Attempt: a.GetNumber()}, opt, stamps, raw, prefix)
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
