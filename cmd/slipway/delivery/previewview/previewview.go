// Package previewview shows what a change would do, for --dry-run and before a confirmation.
package previewview

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/identity/removalview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// WithDryRun adds --dry-run to a command, and returns the command.
func WithDryRun(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().Bool("dry-run", false, "list the effects, and change nothing")
	return cmd
}

// DryRun reports whether the command was given --dry-run.
func DryRun(cmd *cobra.Command) bool {
	set, err := cmd.Flags().GetBool("dry-run")
	return err == nil && set
}

// Print prints the effects of a change as the result of a command.
func Print(cmd *cobra.Command, env *cli.Env, change *pb.PreviewChangeRequest) error {
	res, err := fetch(cmd, env, change)
	if err != nil {
		return err
	}
	return cli.PrintList(env, res, res.GetEffects(), (*pb.Dependent).GetName, func() error {
		return Table(env, res.GetEffects(), "this was a dry run; nothing was changed")
	})
}

// Table prints effects, and then a line with the command's result.
func Table(env *cli.Env, effects []*pb.Dependent, result string) error {
	if len(effects) == 0 {
		return env.Line("no service, promotion or pull request is affected\n%s", result)()
	}
	err := removalview.Table(env.Out, effects)
	if err != nil {
		return err
	}
	return env.Line("%s", result)()
}

// Confirm shows the effects of a change, also with --yes, and asks whether to continue.
// A failed preview does not prevent the change.
func Confirm(cmd *cobra.Command, env *cli.Env, change *pb.PreviewChangeRequest, what string) error {
	res, err := fetch(cmd, env, change)
	if err != nil && !env.Yes {
		fmt.Fprintln(env.Err, "warning: cannot list the effects:", err)
	}
	return removalview.Confirm(cmd.Context(), env, &pb.RemovalPlan{Dependents: res.GetEffects()}, what)
}

func fetch(cmd *cobra.Command, env *cli.Env, change *pb.PreviewChangeRequest) (*pb.PreviewChangeResponse, error) {
	previews, err := cli.Service(env, slipwayv1connect.NewPreviewServiceClient)
	if err != nil {
		return nil, err
	}
	return previews.PreviewChange(cmd.Context(), change)
}
