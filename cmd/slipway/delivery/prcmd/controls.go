package prcmd

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

func pauseText(p *pb.MergePause) string {
	return render.OneLine(fmt.Sprintf("the merge queue of %s in %s is paused by %s: %s", p.GetBranch(), p.GetRepo(), p.GetPausedBy(), p.GetReason()))
}

func priorityCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "priority [REPO#]NUMBER normal|high|urgent",
		Short:   "Move a pull request forward in the merge queue",
		Long:    "With high, a pull request passes those that wait. With urgent, it also passes those under test, whose tests start again.",
		Example: "  slipway pr priority acme/api#12 high",
		Args:    cli.Exactly(2, "a pull request and a priority"),
		RunE: func(cmd *cobra.Command, args []string) error {
			repo, number, err := parse(args[0])
			if err != nil {
				return err
			}
			queues, err := cli.Service(env, slipwayv1connect.NewMergeQueueServiceClient)
			if err != nil {
				return err
			}
			res, err := queues.SetMergePriority(cmd.Context(), &pb.SetMergePriorityRequest{Tenant: env.Tenant, Repo: repo, Number: number, Priority: args[1]})
			if err != nil {
				return err
			}
			p := res.GetPullRequest()
			return env.Print(p, name(p), env.Line("%s has priority %s and is %s", name(p), p.GetPriority(), state(p)))
		},
	}
}

func pauseCommand(env *cli.Env) *cobra.Command {
	req := &pb.PauseMergeQueueRequest{}
	cmd := &cobra.Command{
		Use:     "pause [REPO]",
		Short:   "Stop all but urgent merges into a branch while its tests continue",
		Example: `  slipway pr pause acme/api --reason "release freeze"`,
		Args:    cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if req.GetReason() == "" {
				return cli.Usagef("a pause needs --reason, which each queued pull request shows")
			}
			queues, err := cli.Service(env, slipwayv1connect.NewMergeQueueServiceClient)
			if err != nil {
				return err
			}
			req.Tenant, req.Repo = env.Tenant, strings.Join(args, "")
			res, err := queues.PauseMergeQueue(cmd.Context(), req)
			if err != nil {
				return err
			}
			return env.Print(res.GetPause(), res.GetPause().GetBranch(), env.Line("%s", pauseText(res.GetPause())))
		},
	}
	cmd.Flags().StringVar(&req.Branch, "branch", "", "base branch of the queue (default: the repository's default branch)")
	cmd.Flags().StringVarP(&req.Reason, "reason", "m", "", "why the queue is paused, as `TEXT` (required)")
	return cmd
}

func resumeCommand(env *cli.Env) *cobra.Command {
	req := &pb.ResumeMergeQueueRequest{}
	cmd := &cobra.Command{
		Use:   "resume [REPO]",
		Short: "Resume a paused merge queue",
		Args:  cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			queues, err := cli.Service(env, slipwayv1connect.NewMergeQueueServiceClient)
			if err != nil {
				return err
			}
			req.Tenant, req.Repo = env.Tenant, strings.Join(args, "")
			res, err := queues.ResumeMergeQueue(cmd.Context(), req)
			if err != nil {
				return err
			}
			p := res.GetPause()
			return env.Print(p, p.GetBranch(), env.Line("resumed the merge queue of %s in %s", render.OneLine(p.GetBranch()), p.GetRepo()))
		},
	}
	cmd.Flags().StringVar(&req.Branch, "branch", "", "base branch of the queue (default: the repository's default branch)")
	return cmd
}
