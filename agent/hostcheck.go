package agent

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"

	"github.com/slipway-ci/slipway/agent/fleet/hostprobe"
	"github.com/slipway-ci/slipway/agent/runs/checkout"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/supervisor"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/bucketprobe"
	"github.com/slipway-ci/slipway/shared/fleet/hostfault"
	"github.com/slipway-ci/slipway/shared/fleet/join"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/wire"
)

// checkHost tests what every step needs, and what the request's assignment needed when this host rejected it.
// It uses no credentials of the tenant.
func (o orderHandler) checkHost(ctx context.Context, req orders.CheckRequest) (orders.None, error) {
	if req.Assignment == nil {
		return orders.None{}, o.runProbes(ctx, nil, req.Reason)
	}
	rejected, err := wire.AssignmentFrom(req.Assignment)
	if err != nil {
		return orders.None{}, ci.Errorf(ci.Unsupported, "cannot read the order's assignment: %w", err)
	}
	return orders.None{}, o.runProbes(ctx, rejected, req.Reason)
}

// runProbes returns the host's first problem. rejected may be nil.
func (a *agent) runProbes(ctx context.Context, rejected *wire.Assignment, reason ci.Reason) error {
	probes := directoryProbes(a.cfg)
	probes = append(probes, a.engineProbes(rejected)...)
	if rejected != nil {
		probes = append(probes, a.stepProbes(rejected, reason)...)
	}
	if involvesBucket(rejected, reason) {
		probes = append(probes, hostprobe.Probe{Subject: "the bucket", Run: a.checkBucket})
	}
	if reason == ci.ReasonExitCode && a.health.network != nil {
		probes = append(probes, hostprobe.Probe{Subject: "the network", Run: a.health.network.Probe})
	}
	err := a.health.checker.Check(ctx, probes)
	if err != nil {
		a.cfg.Log.Warn("this host failed a check", "reason", reason, "error", err)
		return ci.Errorf(ci.Unavailable, "%w", err)
	}
	return nil
}

func directoryProbes(cfg Config) []hostprobe.Probe {
	probe := func(subject string, dirs ...string) hostprobe.Probe {
		return hostprobe.Probe{Subject: subject, Run: func(context.Context) error { return checkDirectories(dirs) }}
	}
	in := func(name string) string { return filepath.Join(cfg.Dir, name) }
	return []hostprobe.Probe{
		probe("the data directory", cfg.Dir, in("journal"), in("attempts"), in("process"), in("mirrors")),
		probe("the workspace directory", in("work")),
		probe("the cache directory", in("cache")),
		probe("the runtime directory", cfg.RuntimeDir),
	}
}

func checkDirectories(dirs []string) error {
	for _, dir := range dirs {
		err := hostprobe.Directory(dir)
		if err != nil {
			return err
		}
	}
	return nil
}

// engineProbes tests the engine if the agent offers it, or if the rejected step needed it.
func (a *agent) engineProbes(rejected *wire.Assignment) []hostprobe.Probe {
	r := a.runtimes
	needed := rejected != nil && supervisor.NeedsEngine(rejected) && a.cfg.hasExecutor(ci.ExecutorDocker)
	if !needed && !r.offersContainers(a.cfg.Executors) {
		return nil
	}
	return []hostprobe.Probe{{Subject: "the Docker engine", Run: func(ctx context.Context) error {
		if r.engine == nil {
			return r.missing
		}
		return r.engine.Check(ctx)
	}}}
}

func (a *agent) stepProbes(rejected *wire.Assignment, reason ci.Reason) []hostprobe.Probe {
	switch reason {
	case ci.ReasonCheckout:
		return a.checkoutProbes(rejected)
	case ci.ReasonImagePull:
		return a.registryProbes(rejected)
	case ci.ReasonCache:
		return []hostprobe.Probe{{Subject: "the step's caches", Run: func(context.Context) error {
			return a.caches.Check(cacheRequest(rejected, rejected.Step.Caches))
		}}}
	default:
		return nil
	}
}

func (a *agent) checkoutProbes(rejected *wire.Assignment) []hostprobe.Probe {
	req := checkout.Request{
		Tenant: rejected.Tenant, Workflow: rejected.Workflow, Step: rejected.Step.ID, Source: rejected.Source,
		Access: &checkout.Access{Restricted: rejected.Restricted},
	}
	probes := []hostprobe.Probe{{Subject: "the step's workspace and mirror", Run: func(context.Context) error {
		return checkDirectories(a.work.Directories(req))
	}}}
	fetches := rejected.Source.Repo != "" && rejected.Source.Archive == "" && !rejected.Step.Checkout.Disabled
	if !fetches {
		return probes
	}
	repo, _ := ci.SplitRepoLogin(rejected.Source.Repo)
	return append(probes, hostprobe.Probe{Subject: "the repository " + repo, Run: func(ctx context.Context) error {
		return unlessAnswered(a.work.Reach(ctx, req))
	}})
}

func (a *agent) registryProbes(rejected *wire.Assignment) []hostprobe.Probe {
	engine := a.runtimes.engine
	var probes []hostprobe.Probe
	add := func(image string, pull ci.PullPolicy) {
		if engine == nil || image == "" {
			return
		}
		spec := runtime.Spec{
			Tenant: rejected.Tenant, Image: image, Pull: pull, Restricted: rejected.Restricted, Fork: rejected.Fork,
			Registry: a.attemptRegistry(rejected.Attempt),
		}
		probes = append(probes, hostprobe.Probe{Subject: "the registry of " + image, Run: func(ctx context.Context) error {
			return unlessAnswered(engine.ReachRegistry(ctx, spec))
		}})
	}
	add(rejected.Step.Image, rejected.Step.Pull)
	for _, s := range rejected.Step.Services {
		add(s.Image, s.Pull)
	}
	return probes
}

// unlessAnswered drops an error that is the request's fault, and not the host's.
func unlessAnswered(err error) error {
	if err == nil || hostfault.Answered(err.Error()) {
		return nil
	}
	switch ci.KindOf(err) {
	case ci.NotFound, ci.Forbidden, ci.Invalid:
		return nil
	default:
		return err
	}
}

func involvesBucket(rejected *wire.Assignment, reason ci.Reason) bool {
	switch reason {
	case ci.ReasonInfra, ci.ReasonArtifactUpload, ci.ReasonLogUpload:
		return true
	case ci.ReasonCheckout:
		return rejected != nil && rejected.Source.Archive != ""
	default:
		return false
	}
}

// checkBucket uploads and downloads with the credentials that the agent uses for steps.
func (a *agent) checkBucket(ctx context.Context) error {
	kit := cmp.Or(a.member.current(), &join.Kit{})
	prefix := bucketprobe.StepPrefix(kit.Store.Prefix, a.cfg.Identity.Identity().Cluster, kit.Pool.Tenant)
	err := bucketprobe.Run(ctx, a.bucket, prefix)
	if errors.Is(err, bucketprobe.ErrNotDeleted) {
		return nil
	}
	return err
}
