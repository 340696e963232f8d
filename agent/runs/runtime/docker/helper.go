package docker

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Reach reports whether step containers can connect to an address of this host. A firewall that
// blocks incoming traffic, such as ufw, blocks them too.
func (r *Runtime) Reach(ctx context.Context, address string) (bool, error) {
	gateway, err := r.Gateway(ctx)
	if err != nil {
		return false, err
	}
	host := &container.HostConfig{}
	r.attachToBridge(host, gateway)
	code, lastLine, err := r.runHelper(ctx, "reach "+address, []string{stepinit.ReachVerb, address}, &container.Config{}, host)
	if err == nil && code != 0 && code != stepinit.Unreached {
		err = infra(ci.Errorf(ci.Internal, "exit code %d: %s", code, lastLine), "reach %s from a container", address)
	}
	return code == 0, err
}

// helperCleanupTimeout bounds the removal of a helper container whose creation failed.
const helperCleanupTimeout = 2 * time.Second

// runHelper runs slipway-init with args, or cfg.Entrypoint if set, in a temporary container. It
// returns the exit code and, if that is nonzero or cfg.AttachStderr is set, the last line of
// stderr. what describes the action in errors.
func (r *Runtime) runHelper(ctx context.Context, what string, args []string, cfg *container.Config, host *container.HostConfig) (code int64, lastLine string, err error) {
	if r.initPath() == "" {
		return -1, "", ci.Errorf(ci.Unavailable, "cannot %s: there is no slipway-init", what)
	}
	// Sweep treats the container as a sandbox, and so removes one that a crashed agent left.
	name := sandboxPrefix + strings.ToLower(rand.Text())
	r.pool.mu.Lock()
	r.pool.tracked[name] = &sandbox{}
	r.pool.mu.Unlock()
	defer r.untrackSandbox(name)
	if cfg.Entrypoint == nil {
		cfg.Entrypoint = append([]string{initTarget}, args...)
	}
	cfg.Labels = map[string]string{LabelCluster: r.cfg.Cluster, LabelAgent: string(r.cfg.Agent), LabelSandbox: name}
	// The image has an init too, but only the host's file is owned by the agent's user, which is
	// how the init identifies that user.
	pid1 := bind(r.initPath(), initTarget)
	pid1.ReadOnly = true
	host.ReadonlyRootfs, host.SecurityOpt, host.Init = true, append(r.selinuxOptions(), "no-new-privileges"), new(bool)
	host.Mounts = append(host.Mounts, pid1)
	long, cancel := linger(ctx)
	defer cancel()
	created := false
	defer func() {
		if created {
			err = errors.Join(err, r.removeContainer(context.WithoutCancel(ctx), name))
			return
		}
		// An engine that did not respond may still have created it. Sweep removes any leftover.
		short, cancel := context.WithTimeout(context.WithoutCancel(ctx), helperCleanupTimeout)
		defer cancel()
		_ = r.removeContainer(short, name)
	}()
	create := func() (err error) {
		if cfg.Image, err = r.sandboxImage(ctx); err == nil {
			_, err = r.api().ContainerCreate(long, cfg, host, nil, nil, name)
		}
		return err
	}
	err = create()
	if errdefs.IsNotFound(err) { // the image was pruned
		r.forgetSandboxImage()
		err = create()
	}
	if err != nil {
		return -1, "", infra(err, "create a container to %s", what)
	}
	created = true
	if err := r.api().ContainerStart(ctx, name, container.StartOptions{}); err != nil {
		return -1, "", infra(err, "start a container to %s", what)
	}
	if code, err = r.awaitExit(ctx, name); err != nil {
		return -1, "", infra(err, "%s in a container", what)
	}
	if code != 0 || cfg.AttachStderr {
		lastLine, _ = r.lastStderrLine(ctx, name)
	}
	return code, lastLine, nil
}
