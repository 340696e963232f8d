package agentd

import (
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/agent/runs/gateway"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/daemon"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
	"github.com/slipway-ci/slipway/shared/version"
)

// GateCommand returns the command that an agent starts to serve its steps' sockets. It is hidden, because a manual
// start would interfere with the agent.
func GateCommand(env *cli.Env) *cobra.Command {
	var dir, socket string
	cmd := &cobra.Command{
		Use:    "gate",
		Short:  "Serve the step endpoints of an agent",
		Hidden: true,
		Args:   cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if dir == "" || socket == "" {
				return cli.Usagef("slipway gate is started by an agent, with --dir and --socket")
			}
			if err := gateway.Detach(); err != nil {
				return err
			}
			daemon.UseProcessors(func(cpus int) int { return cpus / 2 }) // it only forwards requests, and the steps need the other CPUs
			log := gateway.NewLog()
			defer daemon.LogStatsOnSignal(cmd.Context(), log)()
			return gateway.RunProcess(cmd.Context(), gateway.Config{
				Dir: dir, RuntimeDir: filepath.Dir(filepath.Dir(socket)), Build: version.String() + hostnet.Current().Revision(), Log: log,
			}, socket, gateway.Life{})
		},
	}
	cmd.Flags().StringVar(&dir, "dir", "", "the agent's data directory")
	cmd.Flags().StringVar(&socket, "socket", "", "path of the control socket that the agent connects to")
	return cmd
}
