package cli

import (
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
)

// Noun makes a command that only groups verbs, and complains about unknown ones.
func Noun(use, short string, verbs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use:   use,
		Short: short,
		Args:  cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return Usagef("unknown command %q of %q; see %q", args[0], cmd.CommandPath(), cmd.CommandPath()+" --help")
			}
			return cmd.Help()
		},
	}
	cmd.AddCommand(verbs...)
	return cmd
}

// Exactly refuses another number of arguments as a usage error.
func Exactly(n int, what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != n {
			return Usagef("%s needs %s; see %q", cmd.CommandPath(), what, cmd.CommandPath()+" --help")
		}
		return nil
	}
}

// AtLeast is Exactly for a command that accepts further arguments.
func AtLeast(n int, what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		return Exactly(n, what)(cmd, args[:min(n, len(args))])
	}
}

// AtMost refuses more arguments than n as a usage error.
func AtMost(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) > n {
			return Usagef("%s takes at most %s; see %q", cmd.CommandPath(), render.Count(n, "argument"), cmd.CommandPath()+" --help")
		}
		return nil
	}
}

// Pairs reads repeated NAME=VALUE flags.
func Pairs(flag string, list []string) (map[string]string, error) {
	out := make(map[string]string, len(list))
	for _, p := range list {
		name, value, ok := strings.Cut(p, "=")
		if !ok || name == "" {
			return nil, Usagef("cannot read %s %q: it must look like NAME=VALUE", flag, p)
		}
		if _, twice := out[name]; twice {
			return nil, Usagef("%s names %q twice", flag, name)
		}
		out[name] = value
	}
	return out, nil
}

// NeedsLinux returns the placeholder for a server command on another operating system.
// It accepts any flags, so that the user sees the real problem and not "unknown flag".
func NeedsLinux(name, short string) *cobra.Command {
	return &cobra.Command{
		Use:                name,
		Short:              short + " (Linux only)",
		DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return Usagef("%s needs Linux, and this binary is for %s: run it on a Linux host or in a Linux VM", cmd.CommandPath(), runtime.GOOS)
		},
	}
}
