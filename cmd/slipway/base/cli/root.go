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
		Use:   "slipway",
		Short: "Build, test and ship code on your own fleet",
		Long: `Slipway is a self-hosted CI/CD platform. This binary is the client, the coordinator and
the agent.

Refer to a run by its ID, its number (ci#12 or 12), a commit, HEAD or latest. Refer to a
step as RUN/STEP, and to an attempt as RUN/STEP#NUMBER.`,
		Example: `  slipway dev             # start a fleet on this machine
  slipway up              # build and deploy this directory
  slipway init            # create a workflow and a service file for it
  slipway try
  slipway status          # see its builds and URLs, and what waits for you`,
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
			return env.signInToDev(cmd)
		},
	}
	root.SetIn(env.In)
	root.SetOut(env.Out)
	root.SetErr(env.Err)
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error {
		return &ExitError{Code: ExitUsage, Err: err}
	})
	f := root.PersistentFlags()
	f.StringVarP(&env.Context, "context", "c", "", "use the saved context `NAME`")
	f.StringVarP(&env.Tenant, "tenant", "t", "", "act for this `TENANT` (default from the context or the token)")
	f.StringVar(&env.URL, "url", "", "`URL` of the server, or a comma-separated list of members (default $SLIPWAY_URL, then the context, then a running slipway dev)")
	f.StringVar(&env.CAFile, "ca-file", "", "PEM `FILE` of CA certificates used to verify the server (default $SLIPWAY_CA_FILE, then the context, then the system's)")
	f.StringVarP(&env.Output, "output", "o", "table", "output `FORMAT`: table, json, yaml, jsonl (one object per line) or name (IDs only)")
	f.BoolVar(&env.Quiet, "quiet", false, "print only the requested result, without notes or progress")
	f.BoolVar(&env.NoColor, "no-color", false, "disable colors, as NO_COLOR does; colors are used only on a terminal")
	f.BoolVar(&env.Yes, "yes", false, "answer yes to all confirmation prompts")
	f.DurationVar(&env.timeout, "timeout", 0, "give up after `DURATION` with exit code 4")

	return root
}
