package docker

import (
	"context"
	"strings"

	"github.com/docker/docker/api/types/container"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Start starts the container unless it has run before. It recreates the container if its sandbox
// has stopped or the engine cannot execute the init. A command that cannot be executed is not an
// error here: Wait reports exit code 127 or 126.
func (r *Runtime) Start(ctx context.Context, h runtime.Handle) error {
	id, err := containerRef(h)
	if err != nil {
		return err
	}
	m := r.stateOf(h.Attempt)
	m.start.Lock()
	defer m.start.Unlock()
	if m.stopping.Load() {
		return ci.Errorf(ci.Conflict, "cannot start attempt %s: it was already stopped", h.Attempt)
	}
	// The engine would silently restart an exited container. Inspect it first, unless this process
	// has just created it.
	if !m.fresh.Swap(false) {
		c, err := r.inspectWithRetry(ctx, id)
		if err != nil {
			return infra(err, "start attempt %s", h.Attempt)
		}
		if everStarted(c) {
			return nil
		}
	}
	err = r.writePorts(ctx, h)
	if err != nil {
		return err
	}
	defer r.markBusy()()
	err = r.api().ContainerStart(ctx, id, container.StartOptions{})
	if err != nil && r.lostSandbox(ctx, h) {
		err = r.recreateWithoutSandbox(ctx, h, id)
	}
	if err != nil && strings.Contains(err.Error(), "network "+r.cfg.Network) {
		// The network was deleted, or its name is ambiguous.
		r.forgetNetwork()
		if _, err := r.Gateway(ctx); err != nil {
			return infra(err, "start attempt %s", h.Attempt)
		}
		r.guardMetadata(ctx)
		err = r.api().ContainerStart(ctx, id, container.StartOptions{})
	}
	if err == nil {
		m.started.Store(true)
		if m.foreign.Load() {
			return r.awaitForeign(ctx, id)
		}
		return nil
	}
	r.StartFailed(err)
	if isConnectFailure(err) {
		return infra(err, "start attempt %s", h.Attempt)
	}
	// The engine may have started the container and failed before responding.
	c, inspectErr := r.inspectWithRetry(ctx, id)
	if inspectErr == nil && everStarted(c) {
		m.started.Store(true)
		return nil
	}
	if unknownAccount(err) {
		return &runtime.Problem{Reason: ci.ReasonInvalidUser, Err: err}
	}
	if inspectErr == nil && initUnusable(c) {
		if err = r.recreateWithoutInit(ctx, h, c); err == nil {
			m.started.Store(true)
			return nil
		}
		c, inspectErr = r.api().ContainerInspect(ctx, id)
	}
	if inspectErr == nil && unstartable(c) {
		return nil
	}
	return infra(err, "start attempt %s", h.Attempt)
}

// inspectWithRetry inspects a container, and retries while the engine is unavailable. Giving up
// could report a running step as not started, and it would then run twice.
func (r *Runtime) inspectWithRetry(ctx context.Context, id string) (container.InspectResponse, error) {
	for pause := engineBackoff(); ; {
		c, err := r.api().ContainerInspect(ctx, id)
		if !isUnavailable(ctx, err) {
			return c, err
		}
		if err := pause.Sleep(ctx); err != nil {
			return c, err
		}
	}
}

// isConnectFailure reports whether a request never reached the engine, and so had no effect.
func isConnectFailure(err error) bool {
	return strings.Contains(err.Error(), "Cannot connect to the Docker daemon")
}

// everStarted reports whether a container is running or has run.
func everStarted(c container.InspectResponse) bool {
	return c.State == nil || c.State.Status != container.StateCreated
}
