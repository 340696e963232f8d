// Command slipway is the client, the coordinator, the agent and the single-process
// development fleet. This package only assembles the commands under internal.
package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/base/alias"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/complete"
	_ "github.com/slipway-ci/slipway/cmd/slipway/base/earlygc" // shortens the start
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	"github.com/spf13/cobra"
)

func main() {
	maybeStepInit()
	os.Exit(execute(os.Args[1:]))
}

// execute runs the command line and returns the exit code.
func execute(args []string) int {
	ctx, stop := cli.OnSignals()
	defer stop()
	env := cli.New(os.Stdin, os.Stdout, os.Stderr)
	root := newRoot(env)
	if len(args) > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		complete.Install(root, env)
	}
	root.SetArgs(alias.RunVerbs(ctx, root, args))
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		env.PrintNotes()
	}
	err = serviceview.SuggestServiceFlag(ctx, env, cmd, err)
	if err := env.SignOutOfDev(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "note: cannot sign out of the dev fleet:", err)
	}
	if err := env.Remember(); err != nil {
		fmt.Fprintln(os.Stderr, "note: cannot save the cluster members in the context:", err)
	}
	return env.ExitCode(ctx, err)
}
