package agent

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/slipway-ci/slipway/agent/builds/registryproxy"
	"github.com/slipway-ci/slipway/agent/fleet/disk"
	"github.com/slipway-ci/slipway/agent/fleet/hostprobe"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/addressbook"
	"github.com/slipway-ci/slipway/shared/fleet/withheld"
)

// Diagnosis has the results of an agent's own probes. A probe that does not apply leaves its fields zero.
type Diagnosis struct {
	Directories   error // they cannot be written, or are so full that the agent refuses steps
	HealthCommand error
	Containers    error    // the engine cannot run one
	Reached       string   // a server of the cluster that containers reach
	Blocked       []string // otherwise those that only the host reaches
	Network       string   // the name of the steps' network
	MTUs          MTUs
	// Builds is why the agent would offer neither builds, Actions jobs nor the cluster's registry. It continues "the agent".
	Builds, BuildsRemedy string
}

// Diagnose runs the probes of an agent's health check, for `slipway doctor`. The agent may be running.
// Without cfg.Identity, it only compares the MTUs.
func Diagnose(ctx context.Context, cfg Config) Diagnosis {
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	cfg.RuntimeDir = cmp.Or(cfg.RuntimeDir, runtimeDir(os.Getuid(), os.Getenv("XDG_RUNTIME_DIR")))
	var d Diagnosis
	places := []disk.Place{{Name: placeAgent, Path: cfg.Dir}}
	if cfg.hasExecutor(ci.ExecutorDocker) {
		var info docker.Info
		info, d.Containers = d.probeEngine(ctx, cfg)
		places = append(places, disk.Place{Name: placeDocker, Path: localRoot(cfg, info.Root)})
	}
	if cfg.Identity == nil {
		return d
	}
	space := hostprobe.Probe{Subject: "the agent refuses steps", Run: func(context.Context) error {
		refusal, err := cfg.Disk.Refusal(places)
		if refusal != "" {
			return errors.New(refusal)
		}
		return err
	}}
	d.Directories = new(hostprobe.Checker).Check(ctx, append(directoryProbes(cfg), space))
	if cfg.HealthCommand != "" {
		command := hostprobe.CommandConfig{Script: cfg.HealthCommand, Timeout: cfg.HealthTimeout, Changed: func() {}, Log: cfg.Log}
		d.HealthCommand = hostprobe.NewCommand(command).Probe(ctx)
	}
	return d
}

// probeEngine joins the network of the agent's steps under an ID of its own, so that it removes nothing of the agent's.
func (d *Diagnosis) probeEngine(ctx context.Context, cfg Config) (docker.Info, error) {
	ctx, cancel := context.WithTimeout(ctx, engineOutageTimeout)
	defer cancel()
	own := docker.Config{Host: cfg.DockerHost, Cluster: "probe", Agent: ci.AgentID(id.New()), Log: cfg.Log}
	if cfg.Identity != nil {
		dir := filepath.Join(cfg.Dir, "slipway-probe-"+string(own.Agent))
		err := os.Mkdir(dir, 0o755)
		if err != nil {
			return docker.Info{}, err
		}
		defer os.RemoveAll(dir)
		self := cfg.Identity.Identity()
		d.Network = docker.NetworkName(ci.AgentID(self.NodeID))
		own.Cluster = self.Cluster
		own.Network = d.Network
		own.Init, _ = containerInit(ctx, dir) // steps also run without one
	}
	engine, err := docker.New(own)
	if err != nil {
		return docker.Info{}, err
	}
	defer (&runtimes{engine: engine}).close(ctx, cfg)
	info, err := engine.Ping(ctx)
	if err != nil {
		return info, err
	}
	d.MTUs = compareMTUs(ctx, engine, info)
	reason := foreignEngine(cfg.DockerHost, info)
	if reason == nil {
		reason, err = probeOwnEndpoint(ctx, engine, cfg.Log)
	}
	if err != nil {
		return info, err
	}
	if reason != nil {
		d.Builds = reason.Cause
		d.BuildsRemedy = reason.Remedy
	}
	if cfg.Identity == nil {
		return info, nil
	}
	err = engine.Check(ctx)
	if err != nil || own.Init == "" {
		return info, err
	}
	servers := func() []string { return clusterServers(addressbook.Open(cfg.Dir, own.Cluster), cfg.Bucket.Endpoint) }
	d.Reached, d.Blocked, err = containerNetwork(engine, servers).Compare(ctx)
	return info, err
}

// probeOwnEndpoint is probeLoopback with a temporary endpoint, which knows no coordinator.
func probeOwnEndpoint(ctx context.Context, engine *docker.Runtime, log *slog.Logger) (*withheld.Reason, error) {
	dir, err := os.MkdirTemp("", "slipway-probe-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	endpoint, err := registryproxy.Open(registryproxy.Config{File: filepath.Join(dir, "registry.json"), Coordinators: func() []string { return nil }, Log: log})
	if err != nil {
		return nil, err
	}
	tasks := lifecycle.NewTasks(ctx)
	tasks.Go("registry endpoint", func(ctx context.Context) { _ = endpoint.Run(ctx) }) // the probe notices a failure
	reason := probeLoopback(ctx, engine, endpoint)
	endpoint.Close()
	return reason, tasks.Stop()
}
