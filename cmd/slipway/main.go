// Command slipway is the client, the coordinator, the agent and the single-process
// development fleet. This package only assembles the commands under internal.
package main

import (
	"fmt"
	"os"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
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
	root.SetArgs(args)
	err := root.ExecuteContext(ctx)
	if err := env.Remember(); err != nil {
		fmt.Fprintln(os.Stderr, "note: cannot save the cluster members in the context:", err)
	}
	return env.ExitCode(ctx, err)
}
