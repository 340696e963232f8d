//go:build !linux

package main

import "github.com/slipway-ci/slipway/cmd/slipway/base/cli"

func maybeStepInit() {}

func newServerCommands(*cli.Env) serverCommands {
	gate := cli.NeedsLinux("gate", "Serve the step endpoints of an agent")
	proxy := cli.NeedsLinux("proxy", "Carry the traffic of an agent's services")
	gate.Hidden, proxy.Hidden = true, true
	return serverCommands{
		dev:            cli.NeedsLinux("dev", "Run a complete fleet in one process"),
		s3dev:          cli.NeedsLinux("s3dev", "Run a local S3 server for testing"),
		demo:           cli.NeedsLinux("demo", "Build an example service in a temporary fleet"),
		doctor:         cli.NeedsLinux("doctor", "Check this host and suggest fixes"),
		coordinator:    cli.NeedsLinux("coordinator", "Run a coordinator"),
		clusterRecover: cli.NeedsLinux("recover", "Recover a cluster that has permanently lost its quorum"),
		agentJoin:      cli.NeedsLinux("join", "Join this host to a cluster as an agent"),
		agentRun:       cli.NeedsLinux("run", "Run the agent on this host"),
		gate:           gate,
		proxy:          proxy,
	}
}
