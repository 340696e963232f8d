package stepcmd

import (
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/shared/runs/stepupload"
)

func uploadCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "upload [FILE]",
		Short: "Add steps to the run, from inside a step",
		Long: `Add the steps in FILE or on standard input to the run. They are validated and added when
the calling step succeeds, and run before the steps that wait for it. Agents put this
command on the PATH of every step.`,
		Example: `  ./ci/plan.sh > steps.yaml && slipway step upload steps.yaml`,
		Args:    cli.AtMost(1),
		RunE: func(_ *cobra.Command, args []string) error {
			return stepupload.Upload(strings.Join(args, ""), env.In, os.Getenv)
		},
	}
}
