// Package stepcmd implements `slipway step`.
package stepcmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runscmd"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Command returns `slipway step`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("step", "Inspect, retry, skip and cancel steps",
		showCommand(env), retryCommand(env), skipCommand(env), cancelCommand(env), whyCommand(env), shellCommand(env),
		approveCommand(env), rejectCommand(env), uploadCommand(env), splitCommand(env), annotateCommand(env), maskCommand(env))
}

// subcommand makes a verb that takes RUN/STEP.
func subcommand(env *cli.Env, use, short string, act func(cmd *cobra.Command, cl *slipway.Client, ref runview.Ref) error) *cobra.Command {
	return &cobra.Command{
		Use:   use + " RUN/STEP",
		Short: short,
		Args:  cli.Exactly(1, "a step as RUN/STEP"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ref, err := runview.ParseStepRef(args[0])
			if err != nil {
				return err
			}
			cl, err := env.Client()
			if err != nil {
				return err
			}
			purpose := runview.ToChange
			if use == "show" || use == "why" {
				purpose = runview.ToRead
			}
			if ref.Run, err = runview.ResolveRef(cmd.Context(), env, cl, ref, purpose); err != nil {
				return err
			}
			return act(cmd, cl, ref)
		},
	}
}

func showCommand(env *cli.Env) *cobra.Command {
	return subcommand(env, "show", "Show a step, its attempts and their resource usage", func(cmd *cobra.Command, cl *slipway.Client, ref runview.Ref) error {
		run, _, err := runview.GetRun(cmd.Context(), cl, ref.Run)
		if err != nil {
			return err
		}
		step, err := runview.FindStep(run, ref.Step)
		if err != nil {
			return err
		}
		return env.Print(step, run.GetId()+"/"+step.GetId(), func() error { return showStep(env, run, step) })
	})
}

func showStep(env *cli.Env, run *pb.Run, s *pb.Step) error {
	st, now := env.Style(env.Out), time.Now()
	fmt.Fprintf(env.Out, "step      %s\nstate     %s%s\n", st.Bold(run.GetId()+"/"+s.GetId()), st.State(s.GetState()), runview.Because(s.GetReason(), s.GetMessage()))
	if s.GetHint() != "" {
		fmt.Fprintf(env.Out, "hint      %s\n", render.OneLine(s.GetHint()))
	}
	if w := s.GetWaitReason(); w != nil {
		fmt.Fprintf(env.Out, "waits     %s (%s)\n", w.GetMessage(), w.GetCode())
	}
	if text := runview.Progress(s); text != "" {
		fmt.Fprintf(env.Out, "now       %s\n", text)
	}
	if len(s.GetNeeds()) > 0 {
		fmt.Fprintf(env.Out, "needs     %s\n", strings.Join(s.GetNeeds(), ", "))
	}
	showFlow(env, s)
	if s.GetSkippedBy() != "" {
		fmt.Fprintf(env.Out, "skipped   by %s\n", s.GetSkippedBy())
	}
	for _, k := range slices.Sorted(maps.Keys(s.GetOutputs())) {
		fmt.Fprintf(env.Out, "output    %s=%s\n", k, s.GetOutputs()[k])
	}
	if len(s.GetAttempts()) == 0 {
		return nil
	}
	fmt.Fprintln(env.Out)
	var rows [][]string
	for _, a := range s.GetAttempts() {
		exit := "-"
		if a.ExitCode != nil {
			exit = fmt.Sprint(a.GetExitCode())
		}
		cpu, memory := runview.UsageCells(a)
		rows = append(rows, []string{
			fmt.Sprintf("#%d", a.GetNumber()), st.State(a.GetState()), exit, hostOf(a),
			render.Span(a.GetStartedAt(), a.GetFinishedAt(), now), cpu, memory, runview.IOCell(a), cmp.Or(a.GetLogPath(), "-"),
			runview.Why(a.GetReason(), a.GetMessage()),
		})
	}
	header := []string{"ATTEMPT", "STATE", "EXIT", "AGENT", "TOOK", "CPU", "MEMORY", "READ/WRITTEN", "LOG_PATH", "WHY"}
	if err := render.Table(env.Out, header, rows); err != nil {
		return err
	}
	for _, a := range s.GetAttempts() {
		if w := a.GetUsage().GetWarning(); w != "" {
			fmt.Fprintf(env.Out, "warning   #%d: %s\n", a.GetNumber(), w)
		}
	}
	return nil
}

func retryCommand(env *cli.Env) *cobra.Command {
	var flags runscmd.RetryOptions
	cmd := &cobra.Command{
		Use:   "retry RUN/STEP",
		Short: "Retry a step and the steps it blocked",
		Long: `Retry a step and the steps that did not run because of it. The run's finally steps run
again afterwards.`,
		Example: `  slipway step retry ci#12/test --env VERBOSE=1 --follow`,
		Args:    cli.Exactly(1, "a step as RUN/STEP"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ref, err := runview.ParseStepRef(args[0])
			if err != nil {
				return err
			}
			return runscmd.Retry(cmd.Context(), env, &pb.RetryRunRequest{Run: ref.Run, Steps: []string{ref.Step}}, flags)
		},
	}
	flags.AddFlags(cmd)
	return cmd
}

func skipCommand(env *cli.Env) *cobra.Command {
	var why string
	cmd := subcommand(env, "skip", "Skip a waiting or failed step so that the run can pass without it", func(cmd *cobra.Command, cl *slipway.Client, ref runview.Ref) error {
		res, err := cl.Runs().SkipStep(cmd.Context(), &pb.SkipStepRequest{Run: ref.Run, Step: ref.Step, Reason: why})
		if err != nil {
			return err
		}
		return runview.PrintChange(env, res.GetRun(), "step %s of run %s is skipped", ref.Step, res.GetRun().GetId())
	})
	cmd.Example = `  slipway step skip ci#12/e2e -m "the test environment is down"`
	cmd.PreRunE = func(_ *cobra.Command, args []string) error {
		if why == "" {
			return cli.Usagef("cannot skip %s without a reason: give one with -m", args[0])
		}
		return nil
	}
	cmd.Flags().StringVarP(&why, "message", "m", "", "`REASON` for the audit log (required)")
	return cmd
}

func cancelCommand(env *cli.Env) *cobra.Command {
	var why string
	cmd := subcommand(env, "cancel", "Cancel a step; the run continues as if the step had failed", func(cmd *cobra.Command, cl *slipway.Client, ref runview.Ref) error {
		res, err := cl.Runs().CancelStep(cmd.Context(), &pb.CancelStepRequest{Run: ref.Run, Step: ref.Step, Reason: why})
		if err != nil {
			return err
		}
		return runview.PrintChange(env, res.GetRun(), "step %s of run %s is being canceled", ref.Step, res.GetRun().GetId())
	})
	cmd.Flags().StringVarP(&why, "message", "m", "", "`REASON` for the audit log")
	return cmd
}

func whyCommand(env *cli.Env) *cobra.Command {
	return subcommand(env, "why", "Explain why a step is waiting or how it finished", func(cmd *cobra.Command, cl *slipway.Client, ref runview.Ref) error {
		res, err := cl.Runs().ExplainStep(cmd.Context(), &pb.ExplainStepRequest{Run: ref.Run, Step: ref.Step})
		if err != nil {
			return err
		}
		return env.Print(res, ref.String(), func() error {
			_, err := fmt.Fprintln(env.Out, strings.Join(res.GetExplanation(), "\n"))
			return err
		})
	})
}

// hostOf returns the name and zone of an attempt's host.
func hostOf(a *pb.Attempt) string {
	if a.GetZone() == "" {
		return cmp.Or(a.GetAgent(), "-")
	}
	return a.GetAgent() + " (" + a.GetZone() + ")"
}
