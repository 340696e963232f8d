package stepcmd

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/shared/runs/testsplit"
)

func splitCommand(env *cli.Env) *cobra.Command {
	split := &testsplit.Command{Stdin: env.In, Stdout: env.Out, Stderr: env.Err, Getenv: os.Getenv}
	cmd := &cobra.Command{
		Use:   "split [TEST...]",
		Short: "Print this shard's share of a list of tests, from inside a step",
		Long: `Divide the tests of --list, --glob, the arguments or standard input among the shards of the
step by their durations in earlier JUnit reports, and print this shard's share. All shards and
their retries must give the same list. If the command fails, so does the step. Outside a step,
it prints the complete list. Agents put this command on the PATH of every step.`,
		Example: `  slipway step split --list 'go list ./...' | xargs go tool gotestsum --junitfile junit.xml --
  slipway step split --null --glob 'tests/**/test_*.py' | xargs -0 pytest --junitxml junit.xml`,
		Args: cobra.ArbitraryArgs,
		// Replaces the root's check of --output, because every failure must reach the agent.
		PersistentPreRun: func(*cobra.Command, []string) { split.Output = env.Output },
		RunE: func(cmd *cobra.Command, args []string) error {
			split.Tests = args
			return split.Run(cmd.Context())
		},
	}
	cmd.SetFlagErrorFunc(func(_ *cobra.Command, err error) error {
		return &cli.ExitError{Code: cli.ExitUsage, Err: split.Fail(err)}
	})
	cmd.Flags().StringArrayVar(&split.Lists, "list", nil, "run the shell `COMMAND` that prints one test on each line, and fail if it fails (repeatable)")
	cmd.Flags().StringArrayVar(&split.Globs, "glob", nil, "list the files that match `PATTERN`, and fail if there are none (repeatable)")
	cmd.Flags().BoolVar(&split.GlobEscape, "glob-escape", false, "escape the wildcards in each path, for runners that take globs, such as node --test")
	cmd.Flags().BoolVarP(&split.Null, "null", "0", false, "end each name with NUL instead of a newline, for xargs -0")
	cmd.Flags().BoolVar(&split.Regexp, "regexp", false, "print each path as a regular expression, for runners such as Playwright and Jest")
	cmd.Flags().BoolVar(&split.AllowEmpty, "allow-empty", false, "print nothing instead of failing if the list or this shard's share is empty")
	return cmd
}
