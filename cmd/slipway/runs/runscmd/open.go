package runscmd

import (
	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
)

func openCommand(env *cli.Env) *cobra.Command {
	var printOnly bool
	cmd := &cobra.Command{
		Use:     "open [RUN[/STEP]]",
		Short:   "Open a run or a step in the web UI",
		Example: `  slipway runs open ci#12/test`,
		Args:    cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			cl, err := env.Client()
			if err != nil {
				return err
			}
			page, err := runview.FindPage(ctx, env, cl, runview.RunArg(args))
			if err != nil {
				return err
			}
			return env.Open(ctx, page, printOnly)
		},
	}
	cmd.Flags().BoolVar(&printOnly, "print", false, "print the address without opening a browser")
	return cmd
}
