package stepcmd

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/shared/runs/stepmask"
)

func maskCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "mask",
		Short: "Hide a value that the step has fetched, from inside a step",
		Long: `Treat standard input as a secret for the rest of the step: it is replaced with *** in the log,
excerpts, outputs, notes and test reports. Each line of the value is also masked on its own.
Agents put this command on the PATH of every step.`,
		Example: `  printf %s "$DB_PASSWORD" | slipway step mask`,
		Args:    cobra.ArbitraryArgs, // a usage error would print the value
		RunE: func(_ *cobra.Command, args []string) error {
			return stepmask.Add(args, env.In, os.Getenv)
		},
	}
}
