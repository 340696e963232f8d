package main

import (
	"github.com/slipway-ci/slipway/agent/actions/actionsrunner"
	"github.com/slipway-ci/slipway/agent/builds/builder"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/coordinatord"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/installer"
	"github.com/slipway-ci/slipway/cmd/slipway/fleet/agentd"
	"github.com/slipway-ci/slipway/cmd/slipway/fleet/doctorcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/onboarding/demo"
	"github.com/slipway-ci/slipway/cmd/slipway/onboarding/dev"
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
		doctor:         doctorcmd.Command(env),
		coordinator:    coordinator,
		clusterRecover: coordinatord.RecoverCommand(env),
		agentJoin:      agentd.JoinCommand(env),
		agentRun:       agentd.RunCommand(env),
		gate:           agentd.GateCommand(env),
		proxy:          agentd.ProxyCommand(),
		ownFleet:       dev.WithFleet,
	}
}
