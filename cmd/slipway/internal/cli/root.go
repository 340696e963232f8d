package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/shared/version"
)

// Root returns the root command with the global flags and no subcommands.
func Root(env *Env) *cobra.Command {
	root := &cobra.Command{
		Use:           "slipway",
		Short:         "A build fleet of your own: from commit to tested, deployed service",
		Version:       version.String(),
		SilenceErrors: true,
		SilenceUsage:  true,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if err := env.checkOutput(); err != nil {
				return err
			}
			if env.timeout > 0 {
				ctx, cancel := context.WithTimeout(cmd.Context(), env.timeout)
				cobra.OnFinalize(cancel)
				cmd.SetContext(ctx)
				env.late = func() bool { return errors.Is(ctx.Err(), context.DeadlineExceeded) }
			}
			return nil
		},
	}
	root.SetIn(env.In)
	root.SetOut(env.Out)
	root.SetErr(env.Err)
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error {
		return &ExitError{Code: ExitUsage, Err: err}
	})
	f := root.PersistentFlags()
	f.StringVarP(&env.Context, "context", "c", "", "context of the config file to use")
	f.StringVarP(&env.Tenant, "tenant", "t", "", "tenant to act for (default: the token's)")
	f.StringVar(&env.URL, "url", "", "server to talk to, or several members of a cluster with commas between (default: SLIPWAY_URL, the context, a running dev)")
	f.StringVar(&env.CAFile, "ca-file", "", "certificates in PEM of who vouches for the server (default: SLIPWAY_CA_FILE, the context's, the system's)")
	f.StringVarP(&env.Output, "output", "o", "table", "output: table, json, yaml, jsonl or name")
	f.BoolVar(&env.Quiet, "quiet", false, "print only what was asked for")
	f.BoolVar(&env.NoColor, "no-color", false, "no colours, also on a terminal (NO_COLOR does the same)")
	f.BoolVar(&env.Yes, "yes", false, "answer yes to every question")
	f.DurationVar(&env.timeout, "timeout", 0, "give up after this long (exit code 4)")

	return root
}
