package main

import (
	"github.com/slipway-ci/slipway/agent/stepinit"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/actionsrunner"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/builder"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/daemon/agentd"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/daemon/coordinatord"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/daemon/hostcheck"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/daemon/installer"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/demo"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/dev"
)

// maybeStepInit takes over when the agent has started this binary as the init of a step, a builder, a runner,
// an engine's keeper or the volume tool.
func maybeStepInit() {
	stepinit.MaybeMain()
	builder.MaybeMain()
	actionsrunner.MaybeMain()
	agentd.MaybeKeepEngine()
	agentd.MaybeServeVolume()
	agentd.MaybeGuardPause()
}

func newServerCommands(env *cli.Env) serverCommands {
	coordinator := coordinatord.Command(env)
	coordinator.AddCommand(installer.Command(env))
	return serverCommands{
		dev:            dev.Command(env),
		s3dev:          dev.S3Command(env),
		demo:           demo.Command(env),
		doctor:         hostcheck.Command(env),
		coordinator:    coordinator,
		clusterRecover: coordinatord.RecoverCommand(env),
		agentJoin:      agentd.JoinCommand(env),
		agentRun:       agentd.RunCommand(env),
		gate:           agentd.GateCommand(env),
		proxy:          agentd.ProxyCommand(),
	}
}
