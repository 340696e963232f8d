// Package hostcheck implements `slipway doctor`: it selects the checks for this host's
// role and prints the findings.
package hostcheck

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
	"github.com/slipway-ci/slipway/cmd/slipway/doctor"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/daemon/agentd"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/daemon/coordinatord"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/localfile"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/render"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/join"
	"github.com/slipway-ci/slipway/shared/logpath"
	"github.com/slipway-ci/slipway/shared/pki"
)

// options are the flags of `slipway doctor`.
type options struct{ agent, coordinator string }

// Command returns `slipway doctor`.
func Command(env *cli.Env) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Check this host and suggest fixes",
		Long: `Check the kernel, cgroups, git, Docker, the container init and disk space, and suggest a
fix for each problem. No fleet needs to be running.

On a host that has joined a cluster, doctor also checks the agent's certificate, the
connection to the coordinators, the clock and S3. With --coordinator, it checks the
disk, ports and S3 bucket of a coordinator.

The exit code is 1 if a check fails, and 0 otherwise. Warnings are not failures.`,
		Example: `  slipway doctor
  slipway doctor --coordinator /etc/slipway/coordinator.yaml`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error { return run(cmd.Context(), env, o) },
	}
	f := cmd.Flags()
	f.StringVar(&o.agent, "data", "", "check the agent whose data is in `DIR` (default as for slipway agent run)")
	f.StringVar(&o.coordinator, "coordinator", "", "check the coordinator that this configuration `FILE` describes")
	return cmd
}

func run(ctx context.Context, env *cli.Env, o options) error {
	found := []doctor.Finding{doctor.Kernel(), doctor.Cgroups(), doctor.Files()}
	var more []doctor.Finding
	var err error
	if o.coordinator != "" {
		more, err = doctorCoordinator(ctx, o.coordinator)
	} else {
		more, err = doctorAgent(ctx, o.agent)
	}
	if err != nil {
		return err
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
		return []doctor.Finding{
			doctor.Git(ctx), doctor.Docker(ctx, "", false), doctor.Init(), privateEngines(true, dir, ""), doctor.Disk("slipway dev", dir),
		}, nil
	}
	if err != nil {
		return nil, err
	}
	containers := len(s.Executors) == 0 || slices.Contains(s.Executors, ci.ExecutorDocker)
	found := []doctor.Finding{doctor.Git(ctx), doctor.Docker(ctx, s.DockerHost, containers), doctor.Disk("the agent", s.DataDir)}
	if containers {
		found = append(found, doctor.Init(), privateEngines(s.PrivateEngines, s.DataDir, s.DockerHost))
	}
	identity, err := pki.NewSource(kit.Bundle)
	if err != nil {
		return nil, err
	}
	found = append(found, doctor.Certificate(identity.NotBefore(), identity.NotAfter(), time.Now()))
	for _, at := range kit.Coordinators {
		found = append(found, doctor.Coordinator(ctx, at.Address, identity.ClientConfig(pki.RoleCoordinator, "", pki.ProtoHTTP))...)
	}
	return append(found, checkBucket(ctx, s.DataDir, kit)), nil
}

// privateEngines is at most a warning: tenants with host access can build without them.
func privateEngines(enabled bool, dir, dockerHost string) doctor.Finding {
	f := doctor.Finding{Check: "private engines", State: doctor.OK, Found: "this host can start them"}
	switch problem, remedy := agent.CheckPrivateEngines(dir, dockerHost); {
	case !enabled:
		f.Found = "turned off by private_engines: false"
	case problem != "":
		f.State, f.Do = doctor.Warn, remedy
		f.Found = "no `docker: private` steps and no builds of restricted tenants: the agent " + strings.ReplaceAll(problem, "-", " ")
	}
	return f
}

// checkBucket uses the same credentials as the agent.
func checkBucket(ctx context.Context, dir string, kit *join.Kit) doctor.Finding {
	bucket, prefix := agent.Bucket(kit.Store), fmt.Sprintf("%s/%s", kit.Store.Prefix, kit.Cluster)
	if bucket.CredentialsFile = agent.StoreCredentialsFile(dir, kit.Store); bucket.CredentialsFile == "" {
		return doctor.Bucket(ctx, bucket, prefix)
	}
	if _, err := os.Stat(bucket.CredentialsFile); errors.Is(err, fs.ErrNotExist) {
		return doctor.Finding{
			Check: "S3", State: doctor.Warn, Found: "not checked: the agent has not received its temporary credentials yet",
			Do: "start the agent; if it is running, see `slipway cluster status`",
		}
	}
	return doctor.Bucket(ctx, bucket, logpath.ProbeRoot(logpath.Scheme+bucket.Bucket+"/"+prefix, kit.Pool.Tenant))
}

// doctorCoordinator looks at a coordinator's host.
func doctorCoordinator(ctx context.Context, config string) ([]doctor.Finding, error) {
	f, err := coordinatord.Load(config, nil)
	if err != nil {
		return nil, err
	}
	return []doctor.Finding{
		doctor.Disk("the coordinator", f.DataDir),
		doctor.Port(ctx, "the API", f.Listen), doctor.Port(ctx, "nodes", f.NodeListen), doctor.Port(ctx, "gossip", f.GossipListen),
		doctor.Bucket(ctx, f.Config().Bucket, f.Store.Prefix),
	}, nil
}
