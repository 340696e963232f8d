package agent

import (
	"context"
	"crypto/tls"
	"path/filepath"
	"time"

	"github.com/slipway-ci/slipway/agent/builds/registryproxy"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/supervisor"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// registryProbeTimeout bounds the check that the engine reaches the registry endpoint.
const registryProbeTimeout = 5 * time.Second

// openRegistry starts the loopback endpoint of the cluster's registry. a.registry stays nil if the
// engine cannot reach it: a remote or rootless engine has another loopback interface.
func (a *agent) openRegistry(ctx context.Context) (stop func(), err error) {
	a.noRegistry = a.engineProblem()
	if a.noRegistry != nil {
		return func() {}, nil
	}
	endpoint, err := registryproxy.Open(registryproxy.Config{
		File: filepath.Join(a.cfg.Dir, "registry.json"), JobDir: a.jobEndpointDir(), Log: a.cfg.Log,
		TLS:          func() *tls.Config { return a.cfg.Identity.ClientConfig(pki.RoleCoordinator, "", pki.ProtoHTTP) },
		Coordinators: a.coordinatorAddrs,
		Store:        a.bucket.LinkClient(),
		HasHubMirror: a.runtimes.engine.HasHubMirror,
		Ask:          a.askCoordinator,
	})
	if err != nil {
		return nil, err
	}
	tasks := lifecycle.NewTasks(context.WithoutCancel(ctx))
	tasks.Go("registry endpoint", func(ctx context.Context) {
		if err := endpoint.Run(ctx); err != nil {
			a.cfg.Log.Error("the registry endpoint has stopped", "error", err)
		}
	})
	stop = func() {
		endpoint.Close()
		_ = tasks.Stop() // the task logs its own error
	}
	a.noRegistry = probeLoopback(ctx, a.runtimes.engine, endpoint)
	if a.noRegistry != nil {
		stop()
		return func() {}, nil
	}
	a.registry = endpoint
	return stop, nil
}

// coordinatorAddrs returns the node addresses of the coordinators, nearest first.
func (a *agent) coordinatorAddrs() (addrs []string) {
	if !a.wired.Load() {
		return nil // an adopted step may call before gossip has started
	}
	return nearestFirst(a.knownCoordinators())
}

// askCoordinator implements orders.Ask.
func (a *agent) askCoordinator(ctx context.Context, path string, request, response any) error {
	if !a.wired.Load() {
		return ci.Errorf(ci.Unavailable, "the agent is starting")
	}
	return a.session.Ask(ctx, path, request, response)
}

// attemptRegistry implements supervisor.Deps.Registry.
func (a *agent) attemptRegistry(id ci.AttemptID) runtime.Registry {
	if a.registry == nil {
		return nil
	}
	return a.registry.ForAttempt(id)
}

func (a *agent) jobEndpointDir() string { return filepath.Join(a.cfg.Dir, "endpoint") }

// jobEndpoint implements supervisor.Deps.JobEndpoint.
func (a *agent) jobEndpoint(id ci.AttemptID) (token, dir string) {
	if a.registry == nil || !a.registry.ServesJobs() {
		return "", ""
	}
	return a.registry.JobToken(id), a.jobEndpointDir()
}

// tenantRegistry returns the access for a tenant's services, or nil.
func (a *agent) tenantRegistry(id ci.TenantID) runtime.Registry {
	if a.registry == nil {
		return nil
	}
	return a.registry.ForTenant(id)
}

// builder returns the function for supervisor.Deps.Builder, or nil if builds are disabled.
func (a *agent) builder() func() (supervisor.Builder, error) {
	if !a.cfg.Builds {
		return nil
	}
	if a.binary == nil {
		a.binary = &builderFiles{dir: filepath.Join(a.cfg.Dir, "builder")}
	}
	return a.binary.install
}
