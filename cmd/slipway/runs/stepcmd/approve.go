package stepcmd

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

func approveCommand(env *cli.Env) *cobra.Command {
	var note string
	var pairs []string
	cmd := subcommand(env, "approve", "Approve a block step", func(cmd *cobra.Command, cl *slipway.Client, ref runview.Ref) error {
		fields, err := cli.Pairs("--field", pairs)
		if err != nil {
			return err
		}
		approvals := slipway.Service(cl, slipwayv1connect.NewApprovalServiceClient)
		res, err := approvals.ApproveStep(cmd.Context(), &pb.ApproveStepRequest{Run: ref.Run, Step: ref.Step, Fields: fields, Note: note})
		if err != nil {
			return err
		}
		s, err := runview.FindStep(res.GetRun(), ref.Step)
		if err != nil {
			return err
		}
		return runview.PrintChange(env, res.GetRun(), "approved step %s of run %s (%d of %d approvals)",
			ref.Step, res.GetRun().GetId(), len(s.GetBlock().GetApprovals()), s.GetBlock().GetRequired())
	})
	cmd.Example = `  slipway step approve 4k2p/ship --field canary=50% -m "checked the dashboards"`
	cmd.Flags().StringArrayVar(&pairs, "field", nil, "value of a field, as KEY=VALUE (repeatable)")
	cmd.Flags().StringVarP(&note, "message", "m", "", "`TEXT` for the run and the audit log")
	return cli.NeedsUser(cmd)
}

func rejectCommand(env *cli.Env) *cobra.Command {
	var note string
	cmd := subcommand(env, "reject", "Reject a block step, which fails it", func(cmd *cobra.Command, cl *slipway.Client, ref runview.Ref) error {
		approvals := slipway.Service(cl, slipwayv1connect.NewApprovalServiceClient)
		res, err := approvals.RejectStep(cmd.Context(), &pb.RejectStepRequest{Run: ref.Run, Step: ref.Step, Note: note})
		if err != nil {
			return err
		}
		return runview.PrintChange(env, res.GetRun(), "rejected step %s of run %s", ref.Step, res.GetRun().GetId())
	})
	cmd.Flags().StringVarP(&note, "message", "m", "", "`TEXT` for the run and the audit log")
	return cli.NeedsUser(cmd)
}

// showFlow prints the fields and approvals of a block step, and the run of a trigger step.
func showFlow(env *cli.Env, s *pb.Step) {
	for _, f := range s.GetBlock().GetFields() {
		text := cmp.Or(strings.Join(f.GetOptions(), " | "), f.GetType())
		if f.Default != nil {
			text += fmt.Sprintf(", default %q", f.GetDefault())
		}
		fmt.Fprintf(env.Out, "field     %s\n", render.OneLine(strings.TrimSpace(f.GetName()+" ("+text+") "+f.GetDescription())))
	}
	for _, a := range s.GetBlock().GetApprovals() {
		fmt.Fprintf(env.Out, "approved  by %s\n", render.OneLine(strings.TrimSpace(a.GetBy()+" "+a.GetNote())))
	}
	if s.GetChildRun() != "" {
		fmt.Fprintf(env.Out, "started   run %s\n", s.GetChildRun())
	}
}
