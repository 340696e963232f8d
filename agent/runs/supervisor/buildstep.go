package supervisor

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
	"github.com/slipway-ci/slipway/shared/wire"
)

const jobTarget = "/.slipway/build"

// proxyVariables are the build arguments that Docker predefines and keeps out of an image's history.
var proxyVariables = []string{"HTTP_PROXY", "HTTPS_PROXY", "FTP_PROXY", "NO_PROXY", "ALL_PROXY"}

// Builder is the program that runs build steps.
type Builder struct {
	Mount   runtime.Mount
	Command []string // in the container
}

// fetchLayers cannot fail the step, because the builder downloads whatever its engine lacks.
func (w *worker) fetchLayers(ctx, checkout context.Context, a *wire.Assignment, say func(string)) {
	engines := w.engines(a)
	logins := w.registryLogins(a)
	usesLayers := a.Step.Build != nil && !a.Step.Build.PushesIndex() && !a.NoCache && engines != nil
	if !usesLayers || logins == nil || checkout.Err() != nil {
		return
	}
	err := engines.FetchLayers(ctx, checkout, a, logins[0], say)
	if err != nil && ctx.Err() == nil {
		w.logger.Warn("cannot fetch a build's layer cache during the checkout", "error", err)
	}
}

// runBuilder turns the spec of a build step into that of its builder. Other specs stay unchanged.
func (w *worker) runBuilder(e *Entry, creds *ci.Credentials, spec *runtime.Spec) error {
	a := &e.Assignment
	if a.Step.Build == nil {
		return nil
	}
	logins := w.registryLogins(a)
	if w.sup.deps.Builder == nil || logins == nil {
		return ci.Errorf(ci.Unsupported, "this agent cannot run build steps")
	}
	builder, err := w.sup.deps.Builder()
	if err != nil {
		return fmt.Errorf("cannot install the builder: %w", err)
	}
	_, endpoint, err := w.jobEndpoint() // its socket also serves the registry
	if err != nil {
		return err
	}
	job := buildjob.Job{
		Build: *a.Step.Build, Tenant: a.Tenant, Attempt: a.Attempt, Trust: a.Trust, NoCache: a.NoCache, Partition: a.Partition,
		Workspace: e.Workspace.Dir, Report: filepath.Join(w.reportDir(), "report.json"), Socket: dockerSocket,
		Registry: logins[0].Registry, Logins: slices.Concat(logins, creds.Registries),
		Secrets: map[string]string{}, Proxies: map[string]string{},
		Uploaded: a.Source.Archive != "", PrivateEngine: dockerMode(a) == ci.DockerPrivate,
		RegistrySocket: filepath.Join(endpoint.Target, jobendpoint.SocketName),
		Inputs:         w.restored,
		HasSecretFiles: w.carrying != nil && len(w.carrying.Masked()) > 0,
		HostProxy:      w.network(a).Proxy,
		RunImages:      runimage.ForBuild(inheritedImages(a)),
	}
	job.CABundle, err = w.network(a).Bundle()
	if err != nil {
		return fmt.Errorf("cannot read the certificates of network.ca_file: %w", err)
	}
	for _, ref := range a.Step.Secrets {
		job.Secrets[ref.Name] = filepath.Join(secretsTarget, ref.Env)
	}
	for _, variable := range spec.Env {
		if name, value, _ := strings.Cut(variable, "="); slices.Contains(proxyVariables, strings.ToUpper(name)) {
			job.Proxies[name] = value
		}
	}
	// The builder otherwise talks only to Unix sockets.
	spec.Network = ci.NetworkNone
	if buildjob.NeedsOutbound(a.Step.Build, a.Trust) {
		job.Outbound = w.connectBuilder(a, spec, job.CABundle)
	}
	data, _ := json.Marshal(job) // strings always encode
	dir := filepath.Join(string(w.secretsDir()), "build")
	if err := writePrivate(dir, map[string][]byte{"job.json": data}); err != nil {
		return err
	}
	spec.Builder, spec.Command = true, append(slices.Clone(builder.Command), buildjob.Verb, jobTarget+"/job.json")
	spec.Mounts = append(spec.Mounts, builder.Mount, endpoint, runtime.Mount{Source: dir, Target: jobTarget, ReadOnly: true})
	spec.Writable = append(spec.Writable, dir)
	// A workflow's variables must not configure the builder.
	spec.Env = []string{"SLIPWAY_RUN_ID=" + string(a.Run), "SLIPWAY_STEP=" + a.Step.ID}
	return nil
}

// connectBuilder gives a builder the network from which its engine would push: the host's, or else that of a step.
func (w *worker) connectBuilder(a *wire.Assignment, spec *runtime.Spec, roots []byte) *buildjob.Outbound {
	spec.Network = ci.NetworkBridge
	spec.HostNetwork = UsesHostEngine(a)
	n := w.network(a)
	if spec.HostNetwork {
		n = hostnet.Current()
	}
	if roots == nil {
		roots = hostnet.SystemRoots()
	}
	return &buildjob.Outbound{Roots: roots, Proxy: n.Proxy, NoProxy: n.NoProxy.String()}
}

// attributeToBaseImage reclassifies a build that could not reach its base image's registry as a failed pull,
// so that it is retried on another host.
func attributeToBaseImage(step *ci.Step, o *Outcome) {
	if step.Build != nil && o.Reason == ci.ReasonReportedFailure && o.ExitCode == buildjob.ExitBaseUnavailable {
		o.Reason = ci.ReasonImagePull
	}
}
