// Package coordinatord implements the commands that run on a coordinator's host
// (coordinator, cluster recover) and reads its configuration file.
package coordinatord

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/localfile"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/clusterid"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/daemon"
	"github.com/slipway-ci/slipway/coordinator"
	"github.com/slipway-ci/slipway/coordinator/cluster/consensus"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/diagnostics"
	"github.com/slipway-ci/slipway/shared/cluster/memorybudget"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/addressbook"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

// options are the flags of `slipway coordinator`.
type options struct {
	config  string
	set     []string
	join    string
	token   string
	verbose bool
}

// coordinatorFlags are the settings that have a flag of their own.
var coordinatorFlags = []struct{ flag, key, usage string }{
	{"data-dir", "data_dir", "use the data directory `DIR` (default /var/lib/slipway/coordinator)"},
	{"zone", "zone", "`ZONE` of this node; voters are spread across zones"},
	{"listen", "listen", "serve the API on `HOST:PORT`, with TLS unless it is loopback (default 127.0.0.1:7070)"},
	{"node-listen", "node_listen", "serve agents and other coordinators on `HOST:PORT` (default 0.0.0.0:7071)"},
	{"gossip-listen", "gossip_listen", "listen for gossip on `HOST:PORT` (default 0.0.0.0:7072)"},
	{"seeds", "seeds", "comma-separated gossip `ADDRESSES` of other coordinators"},
	{"bootstrap-expect", "bootstrap_expect", "form a new cluster of `N` nodes (1, 3 or 5); 0 joins an existing cluster"},
	{"secret-file", "secret_file", "read the cluster secret from `FILE` (default cluster.secret in the data directory)"},
}

// Command returns `slipway coordinator`.
func Command(env *cli.Env) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "coordinator",
		Short: "Run a coordinator",
		Long: `Run a coordinator: one of the one, three or five nodes that store the cluster state,
schedule steps and serve the API.

Settings come from the YAML file, then SLIPWAY_KEY variables, then flags, then --set;
later sources override earlier ones. For all keys, see
"slipway docs reference/configuration#coordinator".
To set up a host with one command, use "slipway coordinator install".

On SIGTERM the coordinator transfers leadership and exits within 2 seconds. Agents and
clients continue with the other members.`,
		Example: `  slipway coordinator --config /etc/slipway/coordinator.yaml
  slipway coordinator --config coordinator.yaml --join ci-1.example.com:7071 --token TOKEN`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			var set []string
			for _, f := range coordinatorFlags {
				if flag := cmd.Flags().Lookup(f.flag); flag.Changed {
					set = append(set, f.key+"="+flag.Value.String())
				}
			}
			o.set = append(append(set, daemon.ChangedFlags(cmd.Flags(), "log-level", "log-format")...), o.set...)
			if o.join != "" {
				o.token = cmp.Or(o.token, os.Getenv("SLIPWAY_JOIN_TOKEN"))
			}
			if (o.join == "") != (o.token == "") {
				return cli.Usagef("--join and --token must be used together; see %q", "slipway coordinator --help")
			}
			return run(cmd.Context(), env, o)
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.config, "config", "", "read settings from this YAML `FILE`")
	f.StringArrayVar(&o.set, "set", nil, "set any configuration `KEY=VALUE` (repeatable)")
	f.StringVar(&o.join, "join", "", "on first start, fetch the cluster secret from the coordinator whose node port is `HOST:PORT`")
	f.StringVar(&o.token, "token", "", "coordinator join `TOKEN` for --join (default $SLIPWAY_JOIN_TOKEN, which keeps it out of the process list)")
	daemon.LogFlags(f)
	f.BoolVarP(&o.verbose, "verbose", "v", false, "same as --log-level debug; includes Raft and gossip messages")
	for _, own := range coordinatorFlags {
		f.String(own.flag, "", own.usage)
	}
	return cmd
}

// run runs the node until a signal ends it.
func run(ctx context.Context, env *cli.Env, o options) error {
	file, err := Load(o.config, o.set)
	if err != nil {
		return err
	}
	log, err := daemon.Logger(env, file.LogLevel, file.LogFormat, o.verbose)
	if err != nil {
		return err
	}
	if err := file.applyNetwork(); err != nil {
		return err
	}
	daemon.IgnoreSIGPIPE()
	cfg := file.Config()
	limitMemory(memorybudget.OrHost(cfg.Memory), log)
	seeds := file.Seeds
	if o.join != "" {
		joined, err := joinCoordinators(ctx, file, o)
		if err != nil {
			return err
		}
		seeds = append(seeds, joined...)
	}
	seeds = append(seeds, keptSeeds(file.DataDir)...)
	if cfg.BootstrapExpect, err = file.expect(len(seeds) > 0); err != nil {
		return err
	}
	secret, err := clusterSecret(ctx, file, o.config, cfg.BootstrapExpect, log)
	var place clusterid.Place
	if err == nil {
		place, err = checkPlace(ctx, file, secret.Authority.Cluster(), log)
	}
	if err != nil && ctx.Err() != nil {
		return signalExit(ctx)
	}
	if err != nil {
		return err
	}
	tasks := lifecycle.NewTasks(ctx)
	defer func() { _ = tasks.Stop() }() // the coordinator's own result matters more
	tasks.Go("learn cluster", func(ctx context.Context) { learnCluster(ctx, file, secret.Authority.Cluster(), log) })
	cfg.Authority, cfg.GossipKey, cfg.Log = secret.Authority, secret.GossipKey, log
	defer daemon.LogStatsOnSignal(ctx, log)()
	cfg.Settings = diagnostics.Describe(file, publicKeys)
	cfg.KeysRevision = secret.Revision
	cfg.KeepSecret = func(s *pki.Secret) error { return s.Save(file.SecretFile) }
	cfg.Seeds = func() []string { return seeds }
	announced := make(chan error, 1)
	cfg.Ready = func(i coordinator.Info) {
		// Only now is it certain that the state in the directory belongs to the secret.
		err := place.Save()
		if err != nil {
			log.WarnContext(ctx, "cannot record where the data directory serves; set cluster_id", "error", err)
		}
		announced <- announceCoordinator(env, file, i)
	}
	if err := coordinator.Run(ctx, TestTimes(cfg)); err != nil {
		return daemon.Permanent(err)
	}
	select {
	case err := <-announced:
		if err != nil {
			return err
		}
	default:
	}
	return signalExit(ctx)
}

// signalExit returns the result of a coordinator that has stopped without an error.
func signalExit(ctx context.Context) error {
	if ctx.Err() != nil && !cli.Terminated(ctx) {
		return &cli.ExitError{Code: cli.ExitInterrupted}
	}
	return nil
}

// limitMemory makes the garbage collector run before the process outgrows its budget. GOMEMLIMIT takes precedence.
func limitMemory(budget memorybudget.Budget, log *slog.Logger) {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(budget.Runtime())
	}
	log.Info("memory limits", "total_mib", int64(budget)>>20, "finished_runs_mib", budget.History()>>20, "all_runs_mib", budget.AllRuns()>>20)
}

// joinCoordinators gets the cluster's secret over the join protocol, unless it is
// here already, and returns where the others gossip.
func joinCoordinators(ctx context.Context, f *Settings, o options) ([]string, error) {
	if _, err := os.Stat(f.SecretFile); err == nil {
		return nil, nil // a later start with the same flags
	}
	token, err := pki.ParseJoinToken(o.token)
	if err != nil {
		return nil, err
	}
	if token.Role != pki.RoleCoordinator {
		return nil, cli.Usagef("the token is for an %s: create one for coordinators with `slipway cluster token create`", token.Role)
	}
	kit, err := Admit(ctx, f.DataDir, o.join, token)
	if err != nil {
		return nil, err
	}
	err = clusterid.Host{Configured: f.ClusterID, Found: kit.Cluster, Secret: "the coordinator at " + o.join}.Check()
	if err != nil {
		return nil, err
	}
	return kit.Seeds, SaveJoined(f.DataDir, f.SecretFile, o.join, kit)
}

// Admit exchanges a join token for the cluster secret at the node port address. Until
// SaveJoined, a repeated call does not use the token again.
func Admit(ctx context.Context, dataDir, address string, token pki.JoinToken) (*join.Kit, error) {
	node, err := consensus.NodeID(filepath.Join(dataDir, "raft"))
	if err != nil {
		return nil, err
	}
	req, err := daemon.JoinRequest(dataDir)
	if err != nil {
		return nil, err
	}
	name, err := os.Hostname()
	if err != nil {
		name = node
	}
	return join.Join(ctx, join.Ask{Address: address, Token: token, Request: req, Name: name, NodeID: node})
}

// SaveJoined stores the seeds and the cluster secret that Admit returned, and the address that it called.
func SaveJoined(dataDir, secretFile, address string, kit *join.Kit) error {
	secret, err := pki.ParseSecret(kit.Secret)
	if err != nil {
		return ci.Errorf(ci.Invalid, "cannot join: the response has no valid cluster secret: %w", err)
	}
	if err := localfile.Write(seedsPath(dataDir), []byte(strings.Join(kit.Seeds, "\n")+"\n"), 0o600); err != nil {
		return err
	}
	err = addressbook.Open(dataDir, kit.Cluster).SaveJoined(address)
	if err != nil {
		return err
	}
	if err := secret.Save(secretFile); err != nil {
		return err
	}
	return os.Remove(filepath.Join(dataDir, daemon.JoinKey))
}

func seedsPath(dir string) string { return filepath.Join(dir, "seeds") }

// keptSeeds are those that came with the secret, for later starts.
func keptSeeds(dir string) []string {
	raw, err := os.ReadFile(seedsPath(dir))
	if err != nil {
		return nil // it did not join, or its file names the seeds
	}
	return strings.Fields(string(raw))
}

// Announcement is what a coordinator says once it serves.
type Announcement struct {
	Node      string `json:"node"`
	Cluster   string `json:"cluster"`
	URL       string `json:"url"`
	NodeAddr  string `json:"node_address"`
	Gossip    string `json:"gossip_address"`
	Zone      string `json:"zone,omitempty"`
	TokenFile string `json:"token_file"`
	CAFile    string `json:"ca_file"`
	PID       int    `json:"pid"`
}

func announceCoordinator(env *cli.Env, f *Settings, i coordinator.Info) error {
	a := Announcement{
		Node: i.Node, Cluster: i.Cluster, URL: i.URL, NodeAddr: i.NodeAddr, Gossip: i.Gossip, Zone: f.Zone,
		TokenFile: i.TokenFile, CAFile: filepath.Join(f.DataDir, "ca.pem"), PID: os.Getpid(),
	}
	if env.Output != "table" {
		raw, err := json.Marshal(a)
		if err == nil {
			_, err = fmt.Fprintf(env.Out, "%s\n", raw)
		}
		return err
	}
	_, err := fmt.Fprintf(env.Out, `%s

  cluster   %s
  node      %s%s
  API       %s
  nodes     %s
  gossip    %s
  token     %s
`, env.Style(env.Out).Bold("The coordinator is ready."), a.Cluster, a.Node, zoneText(f.Zone), a.URL, a.NodeAddr, a.Gossip, a.TokenFile)
	return err
}

func zoneText(zone string) string {
	if zone == "" {
		return ""
	}
	return " in zone " + zone
}
