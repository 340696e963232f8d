package workflow

import (
	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
	"github.com/slipway-ci/slipway/shared/spec"
)

// SchemaCommand returns `slipway schema`.
func SchemaCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "schema",
		Short: "Print the JSON Schema of workflow files",
		Long: `Print the JSON Schema of workflow files, which editors use to complete and check keys.
Every coordinator also serves it at /schemas/workflow.v1.json.`,
		Example: `  slipway schema > workflow.v1.json`,
		Args:    cli.AtMost(0),
		RunE: func(*cobra.Command, []string) error {
			_, err := env.Out.Write(spec.Schema())
			return err
		},
	}
}
