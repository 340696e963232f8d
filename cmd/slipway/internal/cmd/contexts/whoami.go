package contexts

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
)

// WhoamiCommand returns `slipway whoami`.
func WhoamiCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "whoami",
		Short: "Show the current user, tenant and server",
		Args:  cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			cl, err := env.Client()
			if err != nil {
				return err
			}
			info, err := cl.Info(cmd.Context())
			if err != nil {
				return err
			}
			return env.Print(info, info.GetUser(), func() error {
				_, err := fmt.Fprintf(env.Out, "user      %s (%s)\ntenant    %s\ncluster   %s\nserver    %s\nbucket    %s\nS3        %s\nregistry  %s\nmembers   %s\n",
					info.GetUser(), info.GetRole(), cmp.Or(info.GetTenant(), "every one"), info.GetCluster(), info.GetVersion(),
					info.GetBucket(), info.GetS3Endpoint(), cmp.Or(info.GetRegistry(), "-"),
					cmp.Or(strings.Join(info.GetMembers(), ", "), "-"))
				return err
			})
		},
	}
}
