package workflowcmd

import (
	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/shared/spec"
)

// SchemaCommand returns `slipway schema`.
func SchemaCommand(env *cli.Env) *cobra.Command {
	var service, policy bool
	cmd := &cobra.Command{
		Use:   "schema",
		Short: "Print the JSON Schema of workflow, service or policy files",
		Long: `Print the JSON Schema of workflow, service or policy files, which editors use to complete
and check keys. Every coordinator also serves the first two at /schemas/workflow.v1.json and
/schemas/service.v1.json.`,
		Example: `  slipway schema > workflow.v1.json
  slipway schema --service > service.v1.json`,
		Args: cli.AtMost(0),
		RunE: func(*cobra.Command, []string) error {
			schema := spec.Schema
			if service {
				schema = spec.ServiceSchema
			}
			if policy {
				schema = spec.PolicySchema
			}
			_, err := env.Out.Write(schema())
			return err
		},
	}
	cmd.Flags().BoolVar(&service, "service", false, "print the schema of .slipway/service.yaml")
	cmd.Flags().BoolVar(&policy, "policy", false, "print the schema of policy files")
	cmd.MarkFlagsMutuallyExclusive("service", "policy")
	return cmd
}
