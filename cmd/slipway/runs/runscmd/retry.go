package runscmd

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/promotionview"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/id"
)

// RetryOptions are the flags that both retries share.
type RetryOptions struct {
	params []string
	env    []string
	follow bool
	clean  bool
}

// AddFlags binds the options to flags of cmd.
func (r *RetryOptions) AddFlags(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&r.params, "param", nil, "override a parameter for the retried steps, as `NAME=VALUE` (repeatable)")
	cmd.Flags().StringArrayVar(&r.env, "env", nil, "override an environment variable for the retried steps, as `NAME=VALUE` (repeatable)")
	cmd.Flags().BoolVar(&r.clean, "clean", false, "build without an earlier run's files; also repeats the steps with workspace: incremental")
	cmd.Flags().BoolVarP(&r.follow, "follow", "f", false, "stream the logs and exit with the run's exit code")
}

func retryCommand(env *cli.Env) *cobra.Command {
	var req pb.RetryRunRequest
	var flags RetryOptions
	cmd := &cobra.Command{
		Use:   "retry RUN",
		Short: "Retry steps of a run",
		Long: `Retry the steps that did not pass and the steps that did not run because of them. Use
--from or --step to select other steps. A step named with --step runs even if its
dependencies did not pass.

A run that deploys or verifies a promotion stays as it is. Its promotion is requested again
instead, through the gates and without a rebuild.`,
		Example: `  slipway runs retry latest --follow
  slipway runs retry ci#12 --from deploy --param dry_run=false`,
		Args: cli.Exactly(1, "a run"),
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Run = args[0]
			return Retry(cmd.Context(), env, &req, flags)
		},
	}
	f := cmd.Flags()
	f.BoolVar(&req.Failed, "failed", false, "retry the steps that did not pass and those they blocked (the default)")
	f.StringVar(&req.From, "from", "", "retry `STEP` and all steps that depend on it")
	f.StringSliceVar(&req.Steps, "step", nil, "retry this `STEP` (repeatable)")
	flags.AddFlags(cmd)
	return cmd
}

// Retry sends req with the options' overrides, and follows the run if they ask for it.
func Retry(ctx context.Context, env *cli.Env, req *pb.RetryRunRequest, flags RetryOptions) error {
	var err error
	if req.Params, err = cli.Pairs("--param", flags.params); err != nil {
		return err
	}
	if req.Env, err = cli.Pairs("--env", flags.env); err != nil {
		return err
	}
	req.Clean = flags.clean
	chosen := 0
	for _, set := range []bool{req.Failed, req.From != "", len(req.Steps) > 0} {
		if set {
			chosen++
		}
	}
	if chosen > 1 {
		return cli.Usagef("choose one of --failed, --from and --step")
	}
	cl, err := env.Client()
	if err != nil {
		return err
	}
	ref := runview.Ref{Run: req.GetRun(), Step: req.GetFrom()}
	if len(req.GetSteps()) > 0 {
		ref.Step = req.GetSteps()[0]
	}
	if req.Run, err = runview.ResolveRef(ctx, env, cl, ref, runview.ToChange); err != nil {
		return err
	}
	req.IdempotencyKey = id.New()
	res, err := cl.Runs().RetryRun(ctx, req)
	if err != nil {
		return promotionview.Refusal(err)
	}
	if res.GetPromotion() != "" {
		return reportPromotion(ctx, env, res.GetPromotion(), flags.follow)
	}
	if flags.follow { // what ran before has been read before
		return runview.FollowWith(ctx, env, cl, res.GetRun(), runview.Options{Mode: runview.Logs, Skip: runview.FinishedAttempts(res.GetRun())})
	}
	return runview.PrintChange(env, res.GetRun(), "run %s is %s again: %s", res.GetRun().GetId(), res.GetRun().GetState(), strings.Join(res.GetSteps(), ", "))
}

// reportPromotion prints the promotion that a retry has requested, and follows it if asked to.
func reportPromotion(ctx context.Context, env *cli.Env, id string, follow bool) error {
	promotions, err := promotionview.Client(env)
	if err != nil {
		return err
	}
	res, err := promotions.GetPromotion(ctx, &pb.GetPromotionRequest{Id: id})
	if err != nil {
		return err
	}
	return promotionview.Report(ctx, env, res.GetPromotion(), follow)
}
