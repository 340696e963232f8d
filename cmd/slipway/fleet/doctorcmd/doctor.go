// Package doctorcmd implements `slipway doctor`: it selects the checks for this host's
// role and prints the findings.
package doctorcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/agent"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/localfile"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/coordinatord"
	"github.com/slipway-ci/slipway/cmd/slipway/fleet/agentd"
	"github.com/slipway-ci/slipway/cmd/slipway/fleet/doctor"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/bucketprobe"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

// options are the flags of `slipway doctor`.
type options struct {
	agent, coordinator string
	bundle             string
	aws                bool
}

// Command returns `slipway doctor`.
func Command(env *cli.Env) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Check this host and suggest fixes",
		Long: `Check the kernel, cgroups, git, Docker, the MTU, the container init and disk space, and
suggest a fix for each problem. No fleet needs to be running. As root, doctor also starts
a private Docker engine and runs a container in it, which takes a few seconds.

On a host that has joined a cluster, doctor also checks the agent's certificate, the
connection to the coordinators and the clock. It runs the agent's own probes of its
directories, its containers and their network, S3 and health_command. With --coordinator,
it checks a coordinator's disk, ports, S3 bucket, clock, certificate, peers and leader.

With --aws, doctor checks the cluster instead of this host. The leader tries each AWS
permission that the configured features need, in each account, and names those that are
missing. It creates and deletes a bucket and small stacks, which takes a few minutes.
This needs a cluster administrator.

With --bundle, doctor checks nothing. It writes a .tar.gz for a bug report, with the
version, settings, status, recent log, metrics and goroutines of each node that it can
reach, and lists the others. Secrets and the output of steps are left out. This needs a
cluster administrator, but no leader. On a coordinator's host, --coordinator uses the
cluster secret instead of a token. See "slipway docs operate/troubleshooting#report-a-bug".

The exit code is 1 if a check fails, and 0 otherwise. Warnings are not failures.`,
		Example: `  slipway doctor
  slipway doctor --coordinator /etc/slipway/coordinator.yaml
  slipway doctor --aws
  slipway doctor --bundle slipway-bundle.tar.gz`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("bundle") && o.bundle == "" {
				return cli.Usagef("--bundle needs the name of a file")
			}
			return run(cmd.Context(), env, o)
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.agent, "data", "", "check the agent whose data is in `DIR` (default as for slipway agent run)")
	f.StringVar(&o.coordinator, "coordinator", "", "check the coordinator that this configuration `FILE` describes")
	f.BoolVar(&o.aws, "aws", false, "try the cluster's permissions in each of its AWS accounts")
	f.StringVar(&o.bundle, "bundle", "", "write the diagnostics of all nodes to this .tar.gz `FILE`")
	return cmd
}

func run(ctx context.Context, env *cli.Env, o options) error {
	if o.bundle != "" && (o.aws || o.agent != "") {
		return cli.Usagef("--bundle collects from the cluster, and cannot be combined with --aws or --data")
	}
	if o.bundle != "" {
		return runBundle(ctx, env, o)
	}
	if o.aws && o.agent+o.coordinator != "" {
		return cli.Usagef("--aws checks the cluster, and cannot be combined with --data or --coordinator")
	}
	if o.aws {
		return runAWS(ctx, env)
	}
	cleanup, err := useServiceSettings(o)
	defer cleanup()
	if err != nil {
		return err
	}
	found := []doctor.Finding{doctor.Kernel(), doctor.Cgroups(), doctor.Files()}
	var more []doctor.Finding
	if o.coordinator != "" {
		more, err = doctorCoordinator(ctx, o.coordinator)
	} else {
		more, err = doctorAgent(ctx, o.agent)
	}
	if err != nil {
		return err
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return context.Cause(ctx) // interrupted checks say nothing about the host
	}
	found = append(found, more...)
	err = env.PrintValue(map[string]any{"findings": found}, "", func() error {
		var rows [][]string
		for _, f := range found {
			rows = append(rows, []string{f.Check, env.Style(env.Out).State(string(f.State)), render.OneLine(f.Found), cmp.Or(f.Do, "-")})
		}
		return render.Table(env.Out, []string{"CHECK", "STATE", "FOUND", "DO"}, rows)
	})
	if err == nil && doctor.Failed(found) {
		return &cli.ExitError{Code: 1}
	}
	return err
}

// doctorAgent looks at an agent's host; one that has not joined is looked at for what
// `slipway dev` needs.
func doctorAgent(ctx context.Context, data string) ([]doctor.Finding, error) {
	s, err := agentd.Load("", data, nil)
	if err != nil {
		return nil, err
	}
	kit, err := join.Load(filepath.Join(s.DataDir, agentd.CredentialsFile))
	if errors.Is(err, fs.ErrNotExist) {
		if data != "" {
			return nil, ci.Errorf(ci.NotFound, "there is no agent in %s: slipway agent join creates one", data)
		}
		dir := filepath.Join(localfile.XDG("XDG_STATE_HOME", ".local/state"), "slipway", "dev")
		docker := doctor.Docker(ctx, "", false)
		found := []doctor.Finding{
			doctor.Git(ctx), docker, doctor.Init(), privateEngines(ctx, agent.Config{Dir: dir}, docker), doctor.Disk("slipway dev", dir),
		}
		return append(found, agentProbes(ctx, agent.Config{Dir: dir}, docker)...), nil
	}
	if err != nil {
		return nil, err
	}
	containers := len(s.Executors) == 0 || slices.Contains(s.Executors, ci.ExecutorDocker)
	docker := checkAgentDocker(ctx, s.DockerHost, containers)
	found := []doctor.Finding{doctor.Git(ctx), docker, doctor.Disk("the agent", s.DataDir)}
	if containers {
		cfg := agent.Config{Dir: s.DataDir, RuntimeDir: s.RuntimeDir, DockerHost: s.DockerHost, StepEnv: s.StepEnv, NoPrivateEngines: !s.PrivateEngines}
		found = append(found, doctor.Init(), privateEngines(ctx, cfg, docker))
	}
	identity, err := pki.NewSource(kit.Bundle)
	if err != nil {
		return nil, err
	}
	probed, err := s.Config()
	if err != nil {
		return nil, err
	}
	probed.Identity = identity
	probed.Bucket = agent.Bucket(kit.Store)
	found = append(found, agentProbes(ctx, probed, docker)...)
	found = append(found, doctor.Certificate(identity.NotBefore(), identity.NotAfter(), time.Now()))
	nodeTLS := identity.ClientConfig(pki.RoleCoordinator, "", pki.ProtoHTTP)
	coordinators := savedCoordinators(s.DataDir, kit)
	if wasRemoved(ctx, identity.Identity().NodeID, coordinators, nodeTLS) {
		return append(found, removedAgent), nil
	}
	found = append(found, checkCoordinators(ctx, coordinators, nodeTLS)...)
	found = append(found, doctor.BucketClock(ctx, probed.Bucket)...)
	return append(found, checkBucket(ctx, s.DataDir, kit)), nil
}

func checkAgentDocker(ctx context.Context, host string, containers bool) doctor.Finding {
	f := doctor.Docker(ctx, host, containers)
	if !containers && f.State != doctor.OK {
		f.Do = "nothing, unless process steps use Docker: this agent has no docker executor"
	}
	return f
}

// privateEngines only warns of a missing requirement, because tenants with host access can build
// without them. It fails if an agent would offer engines that do not work.
func privateEngines(ctx context.Context, cfg agent.Config, docker doctor.Finding) doctor.Finding {
	f := doctor.Finding{Check: "private engines", State: doctor.OK, Found: "started one with limits, and ran a container in it"}
	problem, remedy := agent.CheckPrivateEngines(cfg.Dir, cfg.DockerHost)
	switch {
	case cfg.NoPrivateEngines:
		f.Found = "turned off by private_engines: false"
	case problem != "":
		f.State = doctor.Warn
		f.Found = "no `docker: private` steps, and no builds or Actions jobs of restricted tenants: the agent " + strings.ReplaceAll(problem, "-", " ")
		f.Do = remedy
	default:
		cfg.EngineKeeper = agentd.KeeperCommand()
		err := agent.ProbePrivateEngines(ctx, cfg)
		if err != nil {
			return probeFailure(f, err, docker, doctor.Init())
		}
	}
	return f
}

// probeFailure refers to the first prerequisite that is not met, and then has its state.
func probeFailure(f doctor.Finding, err error, prerequisites ...doctor.Finding) doctor.Finding {
	f.State = doctor.Fail
	f.Found = err.Error()
	f.Do = "fix this error, or set private_engines: false in agent.yaml; see `slipway docs operate/private-engines`"
	for _, p := range prerequisites {
		if p.State != doctor.OK {
			f.State = p.State
			f.Do = fmt.Sprintf("fix the check %q first", p.Check)
			break
		}
	}
	return f
}

// checkBucket uses the same credentials as the agent.
func checkBucket(ctx context.Context, dir string, kit *join.Kit) doctor.Finding {
	bucket := agent.Bucket(kit.Store)
	prefix := bucketprobe.StepPrefix(kit.Store.Prefix, kit.Cluster, kit.Pool.Tenant)
	if bucket.CredentialsFile = agent.StoreCredentialsFile(dir, kit.Store); bucket.CredentialsFile == "" {
		return doctor.Bucket(ctx, bucket, prefix)
	}
	if _, err := os.Stat(bucket.CredentialsFile); errors.Is(err, fs.ErrNotExist) {
		return doctor.Finding{
			Check: "S3", State: doctor.Warn, Found: "not checked: the agent has not received its temporary credentials yet",
			Do: "start the agent; if it is running, see `slipway cluster status`",
		}
	}
	return doctor.Bucket(ctx, bucket, prefix)
}

// doctorCoordinator looks at a coordinator's host.
func doctorCoordinator(ctx context.Context, config string) ([]doctor.Finding, error) {
	f, err := coordinatord.Load(config, nil)
	if err != nil {
		return nil, err
	}
	found := []doctor.Finding{
		doctor.Disk("the coordinator", f.DataDir),
		doctor.Port(ctx, "the API", f.Listen), doctor.Port(ctx, "nodes", f.NodeListen), doctor.Port(ctx, "gossip", f.GossipListen),
		doctor.Bucket(ctx, f.Config().Bucket, f.Store.Prefix),
	}
	return append(found, checkMember(ctx, f)...), nil
}
