package promotioncmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/previewview"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/promotionview"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

type client = slipwayv1connect.PromotionServiceClient

// Command returns `slipway promotion`.
func Command(env *cli.Env) *cobra.Command {
	reject := func(ctx context.Context, c client, id, note string) (*pb.Promotion, error) {
		res, err := c.RejectPromotion(ctx, &pb.RejectPromotionRequest{Id: id, Note: note})
		return res.GetPromotion(), err
	}
	cancel := func(ctx context.Context, c client, id, note string) (*pb.Promotion, error) {
		res, err := c.CancelPromotion(ctx, &pb.CancelPromotionRequest{Id: id, Note: note})
		return res.GetPromotion(), err
	}
	review := func(ctx context.Context, c client, id, note string) (*pb.Promotion, error) {
		res, err := c.ReviewPromotion(ctx, &pb.ReviewPromotionRequest{Id: id, Note: note})
		return res.GetPromotion(), err
	}
	return cli.Noun("promotion", "List, approve and cancel promotions",
		listCommand(env), showCommand(env), approveCommand(env),
		cli.NeedsUser(actionCommand(env, "reject", "rejected", "Reject a promotion that waits for approval", reject)),
		previewview.WithDryRun(actionCommand(env, "cancel", "canceled", "Withdraw a promotion, stop its rollout, or fail its verification", cancel)),
		cli.NeedsUser(actionCommand(env, "review", "reviewed", "Record your review of another user's break-glass promotion", review)))
}

func listCommand(env *cli.Env) *cobra.Command {
	var req pb.ListPromotionsRequest
	cmd := &cobra.Command{
		Use:     "ls [ENV]",
		Aliases: []string{"list"},
		Short:   "List promotions, newest first",
		Example: `  slipway promotion ls --needs-approval
  slipway promotion ls prod --service api`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := promotionview.Client(env)
			if err != nil {
				return err
			}
			req.Environment, req.Tenant = strings.Join(args, ""), env.Tenant
			res, err := c.ListPromotions(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetPromotions(), (*pb.Promotion).GetId, func() error { return promotionview.Table(env, res.GetPromotions()) })
		},
	}
	f := cmd.Flags()
	f.StringVarP(&req.Service, "service", "s", "", "list only the service with this `NAME`")
	f.BoolVar(&req.Open, "open", false, "list only promotions that have not ended")
	f.BoolVar(&req.NeedsApproval, "needs-approval", false, "list only promotions that wait for an approval")
	f.BoolVar(&req.NeedsReview, "needs-review", false, "list only break-glass promotions without a review")
	f.Int32Var(&req.Limit, "limit", 20, "list at most `N` promotions")
	return cmd
}

func showCommand(env *cli.Env) *cobra.Command {
	var wait bool
	var which selector
	cmd := &cobra.Command{
		Use:   "show PROMOTION|ENV",
		Short: "Show a promotion with its gates, and the settings and commits that it changes",
		Args:  onePromotion,
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := promotionview.Client(env)
			if err != nil {
				return err
			}
			p, err := which.find(cmd.Context(), env, c, args[0])
			if err != nil {
				return err
			}
			if wait {
				return promotionview.Report(cmd.Context(), env, p, true)
			}
			return env.Print(p, p.GetId(), func() error { return printPromotion(env, p) })
		},
	}
	cmd.Flags().BoolVar(&wait, "wait", false, waitUsage)
	which.bind(cmd)
	return cmd
}

func printPromotion(env *cli.Env, p *pb.Promotion) error {
	now, deployment, breakGlass := time.Now(), "", ""
	if p.GetDeployment() != 0 {
		deployment = fmt.Sprint(p.GetDeployment())
	}
	switch b := p.GetBreakGlass(); {
	case b.GetReviewedBy() != "":
		breakGlass = strings.TrimSuffix("reviewed by "+b.GetReviewedBy()+": "+b.GetNote(), ": ")
	case b.GetDueAt() != nil:
		breakGlass = "needs a review by " + b.GetDueAt().AsTime().Local().Format(time.DateTime)
	case b != nil:
		breakGlass = "requested"
	}
	serviceview.Fields(env.Out,
		"Promotion", fmt.Sprintf("%s of %s %s to %s", p.GetId(), p.GetService(), p.GetRelease(), serviceview.Place(p)), "State", promotionview.State(p),
		"Requested", fmt.Sprintf("%s by %s (%s)", render.Ago(p.GetCreatedAt(), now), p.GetRequestedBy(), p.GetVia()), "Reason", p.GetNote(),
		"Break-glass", breakGlass, "Image", p.GetImage(), "Ref", p.GetRef(), "Commit", p.GetCommit(),
		"Subject", render.Subject(p.GetChange()), "Author", render.Author(p.GetChange()), "Failure", p.GetReleaseFailure(),
		"Revision", p.GetRevision(), "Step", p.GetStep(),
		"Built by", p.GetBuildRun(), "Deployment", deployment, "Deploy run", p.GetDeployRun(), "Verify run", p.GetVerifyRun())
	for _, a := range p.GetApprovals() {
		text := render.Ago(a.GetAt(), now) + " by " + a.GetUser()
		if a.GetNotCounted() != "" {
			text += " (not counted: " + a.GetNotCounted() + ")"
		}
		serviceview.Fields(env.Out, "Approved", strings.TrimSuffix(text+": "+a.GetNote(), ": "))
	}
	for _, pull := range p.GetPullRequests() {
		serviceview.Fields(env.Out, "Merged in", pull.GetUrl())
	}
	for _, other := range p.GetAwaitedBy() {
		name := strings.TrimSpace(other.GetService() + " " + other.GetRelease())
		serviceview.Fields(env.Out, "Awaited by", cmp.Or(name, "a service of another tenant"))
	}
	if _, rest, more := strings.Cut(p.GetMessage(), "\n"); more {
		fmt.Fprintln(env.Out, " ", serviceview.Lines(rest))
	}
	serviceview.Warnings(env, env.Out, p.GetWarnings())
	serviceview.Warnings(env, env.Out, p.GetDependents())
	return promotionview.Gates(env, env.Out, p.GetVerdict(), p.GetChanges())
}

func approveCommand(env *cli.Env) *cobra.Command {
	var req pb.ApprovePromotionRequest
	var wait bool
	var which selector
	cmd := &cobra.Command{
		Use:   "approve PROMOTION|ENV",
		Short: "Approve a promotion as the signed-in user",
		Long: `Approve a promotion, and print what it changes. The approval counts for this image digest,
configuration, secret versions and policies only. If one of them changes before the rollout
starts, approve it again. To review it first, run "slipway promotion show" and pass the
revision that it prints. If the promotion would remove commits from the environment, the
command lists them and asks first.

ENV names the only promotion that needs an approval in that environment.`,
		Example: `  slipway promotion approve p-3f9a1c2b7d4e --wait
  slipway promotion approve prod --release r12`,
		Args: onePromotion,
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := promotionview.Client(env)
			if err != nil {
				return err
			}
			found, err := which.find(cmd.Context(), env, c, args[0])
			if err != nil {
				return err
			}
			req.Id = found.GetId()
			asks := req.GetRevision() == "" && removesCommits(found)
			if asks {
				promotionview.Changes(env, env.Err, found.GetChanges())
				err = env.Confirm(cmd.Context(), "remove these commits from "+found.GetEnvironment())
				if err != nil {
					return err
				}
				req.Revision = found.GetRevision()
			}
			res, err := c.ApprovePromotion(cmd.Context(), &req)
			if err != nil {
				return err
			}
			p := res.GetPromotion()
			if p.GetState() != "waiting" && !env.Quiet && !asks { // the report on a waiting one lists them
				promotionview.Changes(env, env.Err, p.GetChanges())
			}
			return promotionview.Report(cmd.Context(), env, p, wait)
		},
	}
	f := cmd.Flags()
	f.StringVarP(&req.Note, "reason", "m", "", "`TEXT` for the audit log")
	f.StringVar(&req.Revision, "revision", "", "approve only if the promotion still has this `REVISION`")
	f.BoolVar(&wait, "wait", false, waitUsage)
	which.bind(cmd)
	return cli.NeedsUser(cmd)
}

// removesCommits reports whether a promotion waits for a user to confirm the commits that it lists as removed.
func removesCommits(p *pb.Promotion) bool {
	listed := len(p.GetChanges().GetRemoved()) > 0 && !p.GetChanges().GetMoreRemoved()
	return listed && slices.ContainsFunc(p.GetVerdict().GetConditions(), func(c *pb.Condition) bool {
		return c.GetGate() == string(policy.GateHistory) && !c.GetMet()
	})
}

func actionCommand(env *cli.Env, verb, past, short string, act func(ctx context.Context, c client, id, note string) (*pb.Promotion, error)) *cobra.Command {
	var note string
	var which selector
	cmd := &cobra.Command{
		Use:   verb + " PROMOTION|ENV",
		Short: short,
		Args:  onePromotion,
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := promotionview.Client(env)
			if err != nil {
				return err
			}
			p, err := which.find(cmd.Context(), env, c, args[0])
			if err != nil {
				return err
			}
			if previewview.DryRun(cmd) { // only cancel has the flag
				req := &pb.CancelPromotionRequest{Id: p.GetId(), Note: note}
				return previewview.Print(cmd, env, &pb.PreviewChangeRequest{Change: &pb.PreviewChangeRequest_CancelPromotion{CancelPromotion: req}})
			}
			p, err = act(cmd.Context(), c, p.GetId(), note)
			if err != nil {
				return err
			}
			text := past + " " + promotionview.Title(p)
			if verb == "cancel" && p.GetState() != "canceled" {
				text = "canceled the verification of " + promotionview.Title(p) + ": " + promotionview.State(p)
			}
			return env.Print(p, p.GetId(), env.Line("%s", text))
		},
	}
	cmd.Flags().StringVarP(&note, "reason", "m", "", "`TEXT` for the history and the audit log")
	which.bind(cmd)
	return cmd
}
