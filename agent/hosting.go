package agent

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/hosting/instance"
	"github.com/slipway-ci/slipway/agent/hosting/logexport"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/data/pauseguard"
	"github.com/slipway-ci/slipway/shared/runs/otlp"
	"github.com/slipway-ci/slipway/shared/service"
)

// moveWait bounds how long `agent stop` waits for stateless instances to move to other hosts.
const moveWait = 2 * time.Minute

func hostingDir(agentDir string) string { return filepath.Join(agentDir, "hosting") }

// HostsServices reports whether the agent of a data directory has service instances.
func HostsServices(dir string) bool { return instance.HasInstances(hostingDir(dir)) }

// wireHosting creates the proxy client and the instance manager. Gossip must have started.
func (a *agent) wireHosting(ctx context.Context) (err error) {
	a.proxy = a.newProxy()
	cfg := instance.Config{
		Dir: hostingDir(a.cfg.Dir), Cluster: a.cfg.Identity.Identity().Cluster, DockerHost: a.cfg.DockerHost, Subnets: a.cfg.ServiceSubnets,
		Unsupported: a.cannotHost, Proxy: a.proxy, MetricsDir: a.proxy.MetricsDir(), Pull: a.pullForInstance, Store: a.bucket.LinkClient(), Log: a.cfg.Log,
		RunAsRoot: a.runAsRoot, StepEndpoint: func() string { return a.link.Endpoint(ci.ExecutorDocker) },
		Credentials: func(ctx context.Context, key service.Key, id service.InstanceID) (*ci.Credentials, error) {
			return a.session.InstanceCredentials(ctx, key, id)
		},
		Ask: func(ctx context.Context, path string, request, response any) error {
			return a.session.Ask(ctx, path, request, response)
		},
	}
	if a.runtimes.engine != nil {
		cfg.Limits = a.runtimes.engine
	}
	if install := a.builder(); install != nil {
		cfg.GuardPause = pauseguard.Start
		cfg.Tool = func() (instance.Tool, error) {
			binary, err := install()
			return instance.Tool{Dir: binary.Mount.Source, Target: binary.Mount.Target, Command: binary.Command}, err
		}
	}
	if a.cfg.ContainServices {
		cfg.VolumeDir, cfg.RemoveAll = filepath.Join(cfg.Dir, "volumes"), a.removeAll(ctx)
		cfg.RemoveOnExit = func() bool { return !a.restarting.Load() }
	}
	if a.cfg.OTLPEndpoint != "" {
		host, _ := os.Hostname() // without one, the attribute is left out
		cfg.Logs = logexport.New(logexport.Config{
			Receiver: otlp.Receiver{Endpoint: a.cfg.OTLPEndpoint, Headers: a.cfg.OTLPHeaders},
			File:     filepath.Join(cfg.Dir, "exported.json"), Cluster: cfg.Cluster, Host: cmp.Or(a.cfg.Name, host), Log: a.cfg.Log,
		})
	}
	a.instances, err = instance.New(cfg)
	return err
}

// cannotHost returns why the agent cannot run services. The proxy and the health checks
// connect to containers directly, so their networks must be on this host.
func (a *agent) cannotHost() error {
	problem := a.engineProblem()
	if problem != nil {
		return errors.New("the agent " + problem.String())
	}
	return nil
}

func (a *agent) pullForInstance(ctx context.Context, in *service.Assignment, logins []ci.RegistryLogin) (image instance.Image, err error) {
	spec := runtime.Spec{Image: in.Image, Tenant: in.Tenant, Registries: logins, Restricted: in.Restricted, Registry: a.tenantRegistry(in.Tenant)}
	err = a.runtimes.watch.withRetry(ctx, nil, func() (err error) {
		image.ID, image.Digest, image.Release, err = a.runtimes.engine.ResolveImage(ctx, spec)
		return err
	})
	problem, failed := errors.AsType[*runtime.Problem](err)
	foreign := failed && problem.Reason == ci.ReasonImagePlatform
	if !in.AsksPlatforms || (err != nil && !foreign) {
		return image, err
	}
	spec.Image = cmp.Or(image.Digest, in.Image)
	digest, platforms := a.runtimes.engine.ImagePlatforms(ctx, spec)
	image.Digest = cmp.Or(image.Digest, digest)
	image.Platforms = strings.Join(platforms, ",")
	return image, err
}

// liveImages returns the images that disk cleanup must keep.
func (a *agent) liveImages(ctx context.Context) ([]string, error) {
	names, err := a.link.LiveImages(ctx)
	return append(names, a.instances.Images()...), err
}

// stopServing ends the traffic of services on a host that has lost its place in the cluster.
func (a *agent) stopServing(ctx context.Context) {
	err := a.instances.DropRoutes(ctx)
	if err != nil {
		a.cfg.Log.Error("cannot remove the routes of services; take this host out of DNS and load balancers", "error", err)
	}
}

// awaitMoves gives the coordinators time to replace the instances of a stopping agent.
// Those that remain keep running without it.
func (a *agent) awaitMoves(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, moveWait)
	defer cancel()
	for a.instances.Movable() && ctx.Err() == nil {
		retry.Pause(ctx, lifetimePollInterval)
	}
}
