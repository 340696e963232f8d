// Package agentd implements the commands that run on an agent's host (agent join, agent
// run, gate) and reads agent.yaml.
package agentd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/agent"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/daemon"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/diagnostics"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/join"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
	"github.com/slipway-ci/slipway/shared/version"
)

// runOptions are the flags of `slipway agent run`.
type runOptions struct {
	config, data string
	set          []string
	cancel       bool
	check        bool
	verbose      bool
}

// RunCommand returns `slipway agent run`.
func RunCommand(env *cli.Env) *cobra.Command {
	var o runOptions
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Run the agent on this host",
		Long: `Run the agent on a host that has joined a cluster with "slipway agent join". The agent
reads agent.yaml in its data directory, or the file given by --config; see
"slipway docs reference/configuration#agent". When it is ready, it prints one line to
standard output (JSON with -o json).

SIGTERM or Ctrl-C stops the agent within 2 seconds and leaves its steps running for the
next start to adopt. With --cancel-on-stop, the agent cancels them first.

The agent exits with an error if another agent has its name. It exits with code 6 if a
restart cannot help: it was removed, it may not rejoin with its expired certificate, or
another host uses its identity.`,
		Example: `  slipway agent run
  slipway agent run --set slots=4 --exit-when-idle 10m`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			o.set = append(daemon.ChangedFlags(cmd.Flags(), "exit-when-idle", "max-steps", "max-uptime", "log-level", "log-format"), o.set...)
			return runAgent(cmd.Context(), env, o)
		},
	}
	f := cmd.Flags()
	f.String("exit-when-idle", "", "exit after running no steps for `DURATION`, such as 10m")
	f.String("max-steps", "", "exit after running `N` steps")
	f.String("max-uptime", "", "accept no new steps after `DURATION`, and exit when the running steps finish")
	f.StringVar(&o.config, "config", "", "read the configuration from `FILE` (default agent.yaml in the data directory)")
	f.StringVar(&o.data, "data", "", "use the data directory `DIR` (default /var/lib/slipway/agent for root, otherwise $XDG_STATE_HOME/slipway/agent)")
	f.StringArrayVar(&o.set, "set", nil, "set a configuration `KEY=VALUE`, overriding the file and SLIPWAY_* variables (repeatable)")
	f.BoolVar(&o.cancel, "cancel-on-stop", false, "on shutdown, cancel running steps with reason agent_shutdown and wait for them")
	f.BoolVar(&o.check, "check", false, "validate the configuration, identity and certificate, then exit")
	daemon.LogFlags(f)
	f.BoolVarP(&o.verbose, "verbose", "v", false, "same as --log-level debug")
	return cmd
}

// runAgent runs the agent until it gets a signal, is told to stop, or is removed from the cluster.
func runAgent(ctx context.Context, env *cli.Env, o runOptions) error {
	s, err := Load(o.config, o.data, o.set)
	if err != nil {
		return err
	}
	cfg, err := s.Config()
	if err != nil {
		return err
	}
	kit, err := loadCredentials(s.DataDir)
	if err != nil && (kit == nil || o.check) { // with an expired certificate, the agent rejoins
		return err
	}
	log, err := daemon.Logger(env, s.LogLevel, s.LogFormat, o.verbose)
	if err != nil {
		return err
	}
	identity, err := pki.NewSource(kit.Bundle)
	if err != nil {
		return err
	}
	cfg = WithDefaults(cfg, identity, log)
	cfg.Settings = diagnostics.Describe(s, publicKeys)
	defer daemon.LogStatsOnSignal(ctx, log)()
	cfg.Kit, cfg.KeepKit = kit, func(k *join.Kit) error { return k.Save(filepath.Join(s.DataDir, CredentialsFile)) }
	cfg.Bucket, cfg.GossipKey = agent.Bucket(kit.Store), kit.GossipKey
	cfg.GossipBind = cmp.Or(cfg.GossipBind, gossipBind(append(s.Seeds, kit.Seeds...)))
	if o.check {
		if err := cfg.Check(); err != nil {
			return err
		}
		_, err := fmt.Fprintf(env.Out, "slipway %s can run this agent\n", version.Version)
		return err
	}
	if err := applyNetwork(hostnet.Settings(s.Network), s.DataDir); err != nil {
		return err
	}
	cfg.CancelOnStop = func() bool { return o.cancel }
	cfg.Ready = func(i agent.Info) { agentReady(env, kit, i) }
	cfg.CheckProgram = checkBinary
	cfg.ProxyCommand = []string{"/proc/self/exe", "proxy"}
	daemon.IgnoreSIGPIPE()
	return daemon.Permanent(tryAgent(ctx, cfg))
}

// WithDefaults adds the configuration that all agents of this binary share, including that of `slipway dev`.
func WithDefaults(cfg agent.Config, identity *pki.Source, log *slog.Logger) agent.Config {
	cfg.Identity, cfg.Log, cfg.Version = identity, log, version.Version
	cfg.Gate = []string{"/proc/self/exe", "gate"}
	cfg.Builds = true
	cfg.EngineKeeper = KeeperCommand()
	return cfg
}

// loadCredentials reads the node credentials in the data directory. For an expired certificate, it returns both the
// credentials and an error.
func loadCredentials(dir string) (*join.Kit, error) {
	kit, err := join.Load(filepath.Join(dir, CredentialsFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, ci.Errorf(ci.Invalid, "cannot run an agent in %s: it has no node credentials, so this host has not joined a cluster; join with: slipway agent join HOST:PORT --token T --data %s", dir, dir)
	case err != nil:
		return nil, err
	case kit.Role != pki.RoleAgent:
		return nil, ci.Errorf(ci.Invalid, "cannot run an agent in %s: it is the data directory of a %s", dir, kit.Role)
	}
	id, err := pki.NewSource(kit.Bundle)
	if err != nil {
		return nil, err
	}
	if end := id.NotAfter(); time.Now().After(end) {
		return kit, agent.Expired(end)
	}
	return kit, nil
}

// gossipBind returns the default gossip address: all interfaces, or loopback if all seeds are on loopback.
func gossipBind(seeds []string) string {
	loopback := len(seeds) > 0
	for _, s := range seeds {
		host, _, err := net.SplitHostPort(s)
		ip := net.ParseIP(host)
		loopback = loopback && err == nil && ip != nil && ip.IsLoopback()
	}
	if loopback {
		return "127.0.0.1:0"
	}
	return "0.0.0.0:0"
}

// agentReady prints that the agent has registered.
func agentReady(env *cli.Env, kit *join.Kit, i agent.Info) {
	if env.Output != "table" {
		// Only a closed standard output can cause an error.
		raw, _ := json.Marshal(map[string]any{
			"id": i.ID, "name": i.Name, "cluster": kit.Cluster, "pool": kit.Pool.Name, "executors": i.Executors,
			"docker": i.Docker, "gossip": i.Gossip, "pid": os.Getpid(),
		})
		_, _ = fmt.Fprintf(env.Out, "%s\n", raw)
		return
	}
	fmt.Fprintf(env.Out, "agent %s (%s) is ready; steps run by %s\n", i.Name, i.ID, strings.Join(i.Executors, ", "))
}
