package docker

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"github.com/slipway-ci/slipway/agent/stepinit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Reach tells whether containers of steps can connect to an address of this host. A firewall
// that refuses what comes in, as ufw does, refuses them too.
func (r *Runtime) Reach(ctx context.Context, address string) (bool, error) {
	gateway, err := r.Gateway(ctx)
	if err != nil {
		return false, err
	}
	host := &container.HostConfig{}
	r.attach(host, gateway)
	code, said, err := r.errand(ctx, "reach "+address, []string{stepinit.ReachVerb, address}, &container.Config{}, host)
	if err == nil && code != 0 && code != stepinit.Unreached {
		err = infra(ci.Errorf(ci.Internal, "exit code %d: %s", code, said), "reach %s from a container", address)
	}
	return code == 0, err
}

// errandEnd is how long the container of an errand is looked for that was not made.
const errandEnd = 2 * time.Second

// errand has slipway-init do something, named by what, in a container of its own, and returns
// its exit code with the last line that it said when that is not 0, or with cfg.AttachStderr.
func (r *Runtime) errand(ctx context.Context, what string, args []string, cfg *container.Config, host *container.HostConfig) (code int64, said string, err error) {
	if r.init() == "" {
		return -1, "", ci.Errorf(ci.Unavailable, "cannot %s: there is no slipway-init", what)
	}
	// Sweep takes it for a sandbox, and takes away what an earlier process has left.
	name := sandboxPrefix + strings.ToLower(rand.Text())
	r.pool.mu.Lock()
	r.pool.ours[name] = &sandbox{}
	r.pool.mu.Unlock()
	defer r.disown(name)
	if cfg.Entrypoint == nil {
		cfg.Entrypoint = append([]string{initTarget}, args...)
	}
	cfg.Labels = map[string]string{LabelCluster: r.cfg.Cluster, LabelAgent: string(r.cfg.Agent), LabelSandbox: name}
	// The image has an init too, but only the file on the host tells whose agent this is.
	pid1 := bind(r.init(), initTarget)
	pid1.ReadOnly = true
	host.ReadonlyRootfs, host.SecurityOpt, host.Init = true, append(r.readsHost(), "no-new-privileges"), new(bool)
	host.Mounts = append(host.Mounts, pid1)
	long, cancel := linger(ctx)
	defer cancel()
	made := false
	defer func() {
		if made {
			err = errors.Join(err, r.removeContainer(context.WithoutCancel(ctx), name))
			return
		}
		// An engine that is away may have made it all the same. What stays is for Sweep.
		short, cancel := context.WithTimeout(context.WithoutCancel(ctx), errandEnd)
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
	if errdefs.IsNotFound(err) { // somebody has pruned the image
		r.forgetSandboxImage()
		err = create()
	}
	if err != nil {
		return -1, "", infra(err, "create a container to %s", what)
	}
	made = true
	if err := r.api().ContainerStart(ctx, name, container.StartOptions{}); err != nil {
		return -1, "", infra(err, "start a container to %s", what)
	}
	if code, err = r.gone(ctx, name); err != nil {
		return -1, "", infra(err, "%s in a container", what)
	}
	if code != 0 || cfg.AttachStderr {
		said, _ = r.lastWords(ctx, name)
	}
	return code, said, nil
}
