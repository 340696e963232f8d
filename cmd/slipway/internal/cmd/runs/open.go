package runs

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/runview"
)

func openCommand(env *cli.Env) *cobra.Command {
	var printOnly bool
	cmd := &cobra.Command{
		Use:     "open RUN[/STEP]",
		Short:   "Open a run or a step in the web UI",
		Example: `  slipway runs open 01k3/test`,
		Args:    cli.Exactly(1, "a run"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			cl, err := env.Client()
			if err != nil {
				return err
			}
			name, step, _ := strings.Cut(args[0], "/")
			run, _, err := runview.GetRun(ctx, cl, name)
			if err != nil {
				return err
			}
			if step != "" {
				if _, err := runview.FindStep(run, step); err != nil {
					return err
				}
			}
			page, err := runview.PageURL(ctx, cl, run.GetId(), step)
			if err != nil {
				return err
			}
			if !printOnly && !cli.OpenBrowser(ctx, page) {
				fmt.Fprintln(env.Err, "cannot open a browser; set BROWSER, or open the address yourself")
			}
			return env.PrintValue(map[string]string{"url": page}, page, env.Line("%s", page))
		},
	}
	cmd.Flags().BoolVar(&printOnly, "print", false, "print the address without opening a browser")
	return cmd
}
