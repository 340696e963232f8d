package stepcmd

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/shared/runs/stepupload"
)

func annotateCommand(env *cli.Env) *cobra.Command {
	var style string
	cmd := &cobra.Command{
		Use:   "annotate [TEXT...]",
		Short: "Add a Markdown note to the run, from inside a step",
		Long: `Add TEXT, or standard input, to the run's annotations. The note appears when the step has
finished, whatever its result. Agents put this command on the PATH of every step.`,
		Example: `  slipway step annotate --style warning < notes.md`,
		Args:    cobra.ArbitraryArgs,
		RunE: func(_ *cobra.Command, args []string) error {
			return stepupload.Annotate(style, args, env.In, os.Getenv)
		},
	}
	cmd.Flags().StringVar(&style, "style", "info", "kind of note: info, success, warning or error")
	return cmd
}
