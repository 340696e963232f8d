package agentd

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/slipway-ci/slipway/agent"
	"github.com/slipway-ci/slipway/agent/runs/gateway"
)

// keeperVerb is the only argument of the process that keeps a private engine.
const keeperVerb = "engine-keeper"

// KeeperCommand returns the value of agent.Config.EngineKeeper for this binary.
func KeeperCommand() []string { return []string{"/proc/self/exe", keeperVerb} }

// MaybeKeepEngine never returns if an agent has started this binary as the keeper of a private engine.
func MaybeKeepEngine() {
	if len(os.Args) != 2 || os.Args[1] != keeperVerb {
		return
	}
	// The agent reads the standard output, and may have exited.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	err := gateway.Detach()
	if err == nil {
		err = agent.RunEngineKeeper(ctx, os.Stdin, os.Stdout)
	}
	stop()
	if err != nil {
		os.Exit(1)
	}
	os.Exit(0)
}
