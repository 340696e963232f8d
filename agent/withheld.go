package agent

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/builds/registryproxy"
	"github.com/slipway-ci/slipway/agent/fleet/hostprobe"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/withheld"
)

// This file decides which capabilities depend on the host, and why the agent withholds one.

var (
	noEngine     = &withheld.Reason{Cause: "has no Docker engine", Remedy: "start Docker on its host, and give the agent the executor docker"}
	noJobSocket  = &withheld.Reason{Cause: "cannot open the socket of its job endpoint", Remedy: "fix the error in its log, and restart it"}
	classicStore = &withheld.Reason{Cause: "uses Docker's classic image store", Remedy: "turn on the containerd image store"}
	notSlipway   = &withheld.Reason{Cause: "runs inside another program than slipway", Remedy: "run it with `slipway agent run`"}
)

// foreignEngine returns why an engine's loopback interface and networks are not those of the agent's host, or nil.
func foreignEngine(dockerHost string, info docker.Info) *withheld.Reason {
	host := cmp.Or(dockerHost, os.Getenv("DOCKER_HOST"))
	switch {
	case info.Rootless:
		return &withheld.Reason{Cause: "uses a rootless Docker engine", Remedy: "use an engine that runs as root, or join another agent that does"}
	case host != "" && !strings.HasPrefix(host, "unix://"):
		return &withheld.Reason{Cause: "uses a remote Docker engine", Remedy: "run the agent on the engine's host, with a unix:// address"}
	}
	return nil
}

// engineProblem returns why the agent has no engine on its own host, or nil.
func (a *agent) engineProblem() *withheld.Reason {
	if a.runtimes.engine == nil {
		return noEngine
	}
	return foreignEngine(a.cfg.DockerHost, a.runtimes.info)
}

// probeLoopback returns why an engine cannot use a registry endpoint that is running, or nil.
func probeLoopback(ctx context.Context, engine *docker.Runtime, endpoint *registryproxy.Endpoint) *withheld.Reason {
	ctx, cancel := context.WithTimeout(ctx, registryProbeTimeout)
	defer cancel()
	err := engine.CheckLogin(ctx, endpoint.ForAttempt("probe").Login())
	if err == nil || ctx.Err() != nil { // a timeout is inconclusive, because the engine may just be busy
		return nil
	}
	return loopbackProblem(err)
}

// loopbackProblem explains why an engine's login to a registry on loopback has failed.
func loopbackProblem(err error) *withheld.Reason {
	if strings.Contains(err.Error(), "HTTP response to HTTPS client") { // since Docker 29.10, any list replaces the default
		return &withheld.Reason{
			Cause:  "has a Docker engine that refuses plain HTTP on loopback",
			Remedy: "add 127.0.0.0/8 to insecure-registries in the engine's daemon.json, reload Docker, and restart the agent",
		}
	}
	return &withheld.Reason{
		Cause:  "has a Docker engine that cannot reach it on loopback: " + hostprobe.Line(err.Error()),
		Remedy: "run the agent in the engine's network namespace, and restart it",
	}
}

// declareFeatures adds the capabilities that depend on the host, or the reasons for their absence. privateEngines
// declares its own, because those can change.
func (a *agent) declareFeatures(described *ci.Agent) {
	var noBinary *withheld.Reason
	if !a.cfg.Builds {
		noBinary = notSlipway
	}
	noBuilds := noBinary
	if noBuilds == nil && a.registry != nil && !a.registry.ServesJobs() {
		noBuilds = noJobSocket
	}
	withheld.Registry.Declare(described, a.noRegistry)
	withheld.Builds.Declare(described, noBuilds)
	withheld.DataCare.Declare(described, noBinary)
	withheld.Indexes.Declare(described, a.indexProblem())
	if a.engines == nil {
		described.Tags[ci.TagPrivateEngines] = "needs-docker"
	}
}

func (a *agent) indexProblem() *withheld.Reason {
	switch {
	case a.runtimes.engine == nil:
		return noEngine
	case !a.runtimes.info.Containerd:
		return classicStore
	}
	return nil
}

// logWithheld warns only of an engine that the agent cannot fully use. The other reasons are ordinary choices.
func (a *agent) logWithheld() {
	described := a.describe()
	for _, f := range withheld.Features {
		hasOwnMessages := f == withheld.PrivateEngines && a.engines != nil
		if hasOwnMessages || slices.Contains(described.Capabilities, f.Capabilities[0]) {
			continue
		}
		_, reason := withheld.Explain(&described, f.Capabilities[0])
		log := a.cfg.Log.Warn
		if a.runtimes.engine == nil || !a.cfg.Builds || f == withheld.Indexes {
			log = a.cfg.Log.Info
		}
		log("this agent does not offer "+f.Name, "reason", "it "+reason.Cause, "remedy", reason.Remedy)
	}
}
