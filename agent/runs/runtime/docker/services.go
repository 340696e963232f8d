package docker

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"
	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/network/containerca"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

// labelStepService holds the id of a step's service.
const labelStepService = "io.slipway.step-service"

var _ runtime.Containers = (*Runtime)(nil)

func serviceName(attempt ci.AttemptID, id string) string { return containerName(attempt) + "-" + id }

// prepareServices creates the attempt's network and the containers of its services. It returns Handle.ServiceDigests.
func (r *Runtime) prepareServices(ctx context.Context, s runtime.Spec) (string, error) {
	if !hasAttemptNetwork(s) {
		return "", nil
	}
	if err := r.createAttemptNetwork(ctx, s); err != nil {
		return "", infra(err, "create the network of step %s", s.Step)
	}
	digests := make([]string, len(s.Services))
	g, ctx := errgroup.WithContext(ctx)
	for i, svc := range s.Services {
		g.Go(func() error {
			own := s // with the step's logins and restrictions
			own.Image, own.Pull = svc.Image, svc.Pull
			err := r.withImage(ctx, own, func(img localImage, _ bool) error { // createService always replaces
				digests[i] = img.digest
				return r.createService(ctx, own, svc, img)
			})
			return ofService(svc, err)
		})
	}
	err := g.Wait()
	return strings.Join(digests, " "), err
}

func (r *Runtime) createService(ctx context.Context, s runtime.Spec, svc runtime.Service, img localImage) error {
	if len(img.argv)+len(svc.Entrypoint)+len(svc.Command) == 0 {
		return unready("image %s has no command; set the service's command", svc.Image)
	}
	cfg := &container.Config{
		Image: img.id, Hostname: svc.ID, Env: svc.Env, Entrypoint: svc.Entrypoint, Cmd: svc.Command, Labels: r.childLabels(s),
	}
	cfg.Labels[labelStepService], cfg.Labels[labelImage] = svc.ID, svc.Image
	if len(svc.Ports) > 0 {
		cfg.Labels[labelPorts] = portsLabel(svc.Ports)
	}
	cfg.Env = containerca.Environ(hostnet.Current(), cfg.Env)
	host := &container.HostConfig{
		NetworkMode: container.NetworkMode(attemptNetwork(s.Attempt)), ShmSize: sharedMemory,
		LogConfig: container.LogConfig{Type: "json-file", Config: map[string]string{"max-size": "5m", "max-file": "2"}},
		Resources: container.Resources{NanoCPUs: svc.Resources.MilliCPU * 1e6, Memory: svc.Resources.Memory, MemorySwap: svc.Resources.Memory},
	}
	host.Ulimits = r.Ulimits(ctx)
	host.OomScoreAdj = stepinit.OOMScore
	r.markForeign(cfg.Labels, img)
	if s.Resources.Pids > 0 {
		host.PidsLimit = &s.Resources.Pids
	}
	if svc.Ready.TCP != 0 && r.initPath() != "" {
		host.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: r.initPath(), Target: initTarget, ReadOnly: true}}
		host.SecurityOpt = r.selinuxOptions()
	}
	endpoints := &network.NetworkingConfig{EndpointsConfig: map[string]*network.EndpointSettings{
		attemptNetwork(s.Attempt): {Aliases: []string{svc.ID}},
	}}
	ctx, cancel := r.withRequestTimeout(ctx)
	defer cancel()
	long, stop := linger(ctx) // so that Remove finds what the engine has created
	defer stop()
	for pause := engineBackoff(); ; {
		_, err := r.api().ContainerCreate(long, cfg, host, endpoints, nil, serviceName(s.Attempt, svc.ID))
		switch {
		case err == nil:
			return containerca.Install(ctx, r.api(), hostnet.Current(), serviceName(s.Attempt, svc.ID))
		case r.isInitInvisible(err):
			host.Mounts, err = nil, nil
		case errdefs.IsConflict(err): // of an earlier try
			if err = r.removeContainer(ctx, serviceName(s.Attempt, svc.ID)); err == nil {
				err = pause.Sleep(ctx)
			}
		case errdefs.IsInvalidArgument(err):
			return unready("cannot create the container: %w", err)
		}
		if err != nil {
			return infra(err, "create the container")
		}
	}
}

func unready(format string, args ...any) error {
	return &runtime.Problem{Reason: ci.ReasonServiceUnready, Err: fmt.Errorf(format, args...)}
}

// StartService implements runtime.Containers.
func (r *Runtime) StartService(ctx context.Context, attempt ci.AttemptID, svc runtime.Service) error {
	id := serviceName(attempt, svc.ID)
	starting, cancel := r.withRequestTimeout(ctx)
	defer cancel()
	if err := r.api().ContainerStart(starting, id, container.StartOptions{}); err != nil {
		r.StartFailed(err)
		if c, inspectErr := r.api().ContainerInspect(starting, id); inspectErr == nil && unstartable(c) {
			return unready("service %s cannot start: %s", svc.ID, unstartableText(c, c.Path, c.State.Error))
		}
		return infra(err, "start service %s", svc.ID)
	}
	waiting, cancel := context.WithTimeout(ctx, svc.Ready.Timeout)
	defer cancel()
	last := "its check did not finish"
	pause := retry.Backoff{Initial: 50 * time.Millisecond, Max: maxCheckPause}
	for {
		c, err := r.api().ContainerInspect(waiting, id)
		switch {
		case err != nil && waiting.Err() == nil:
			return infra(err, "inspect service %s", svc.ID)
		case err != nil:
		case !c.State.Running:
			foreign := r.wrongPlatform(waiting, c)
			if foreign != nil {
				return &runtime.Problem{Reason: ci.ReasonImagePlatform, Err: fmt.Errorf("service %s cannot start: %w", svc.ID, foreign)}
			}
			return unready("service %s %s before it was ready", svc.ID, serviceExit(c))
		default:
			why := r.checkService(waiting, c, svc.Ready)
			if why == "" {
				return nil
			}
			if waiting.Err() == nil {
				last = why
			}
		}
		if pause.Sleep(waiting) == nil {
			continue
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return unready("service %s was not ready within %s: %s", svc.ID, svc.Ready.Timeout, last)
	}
}

// ServiceLacksHealthCheck reports whether a started service is known to have no HEALTHCHECK.
func (r *Runtime) ServiceLacksHealthCheck(ctx context.Context, attempt ci.AttemptID, id string) bool {
	ctx, cancel := r.withRequestTimeout(ctx)
	defer cancel()
	c, err := r.api().ContainerInspect(ctx, serviceName(attempt, id))
	return err == nil && c.State.Health == nil
}

func serviceExit(c container.InspectResponse) string {
	if c.State.OOMKilled {
		return "ran out of memory"
	}
	return fmt.Sprintf("exited with code %d", c.State.ExitCode)
}

// ServiceLog implements runtime.Containers.
func (r *Runtime) ServiceLog(ctx context.Context, attempt ci.AttemptID, id string, sink runtime.Sink) (exit string, err error) {
	return r.serviceLog(ctx, attempt, id, &logPosition{}, sink)
}

// ServiceLogAfter implements runtime.Containers.
func (r *Runtime) ServiceLogAfter(ctx context.Context, attempt ci.AttemptID, id string, after runtime.Cursor, sink runtime.Sink) error {
	at, err := parseCursor(after)
	if err == nil {
		_, err = r.serviceLog(ctx, attempt, id, &at, sink)
	}
	return err
}

func (r *Runtime) serviceLog(ctx context.Context, attempt ci.AttemptID, id string, at *logPosition, sink runtime.Sink) (exit string, err error) {
	c, err := r.api().ContainerInspect(ctx, serviceName(attempt, id))
	switch {
	case errdefs.IsNotFound(err) || err == nil && !everStarted(c):
		return "", ci.Errorf(ci.NotFound, "service %s was not started", id)
	case err != nil:
		return "", err
	case !c.State.Running:
		exit = serviceExit(c)
	}
	_, err = r.readRecords(ctx, c.ID, at, false, sink)
	return exit, err
}
