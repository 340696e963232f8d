package docker

import (
	"context"
	"strings"

	"github.com/docker/docker/api/types/container"

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Start starts the container. A command that the image does not have is no
// error here: the step ends with 127 or 126, and Wait says so.
func (r *Runtime) Start(ctx context.Context, h runtime.Handle) error {
	id, err := ref(h)
	if err != nil {
		return err
	}
	m := r.memo(h.Attempt)
	m.start.Lock()
	defer m.start.Unlock()
	if m.stopping.Load() {
		return ci.Errorf(ci.Conflict, "cannot start attempt %s: it was already stopped", h.Attempt)
	}
	// The engine starts a container that has ended once more, without a word. So
	// unless we made it and never started it, look first.
	if !m.fresh.Swap(false) {
		c, err := r.look(ctx, id)
		if err != nil {
			return infra(err, "start attempt %s", h.Attempt)
		}
		if begun(c) {
			return nil
		}
	}
	defer r.enter()()
	err = r.api().ContainerStart(ctx, id, container.StartOptions{})
	if err != nil && r.lostSandbox(ctx, h) {
		err = r.detach(ctx, h, id)
	}
	if err != nil && strings.Contains(err.Error(), "network "+r.cfg.Network) {
		// It was deleted since, or there are two.
		r.forgetNetwork()
		if _, err := r.Gateway(ctx); err != nil {
			return infra(err, "start attempt %s", h.Attempt)
		}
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
	if unasked(err) {
		return infra(err, "start attempt %s", h.Attempt)
	}
	// An engine that goes before it answers may have started it all the same.
	c, inspectErr := r.look(ctx, id)
	if inspectErr == nil && begun(c) {
		m.started.Store(true)
		return nil
	}
	if unknownAccount(err) {
		return &runtime.Problem{Reason: ci.ReasonInvalidUser, Err: err}
	}
	if inspectErr == nil && initUnusable(c) {
		if err = r.bare(ctx, h, c); err == nil {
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

// look inspects a container, once the engine answers: who does not know whether a step
// runs must not say that it does not.
func (r *Runtime) look(ctx context.Context, id string) (container.InspectResponse, error) {
	for pause := engineBackoff(); ; {
		c, err := r.api().ContainerInspect(ctx, id)
		if !away(ctx, err) {
			return c, err
		}
		if err := pause.Sleep(ctx); err != nil {
			return c, err
		}
	}
}

// unasked tells that the engine was not even reached, so that it has done nothing.
func unasked(err error) bool {
	return strings.Contains(err.Error(), "Cannot connect to the Docker daemon")
}

// begun tells whether a container runs, or ever ran.
func begun(c container.InspectResponse) bool {
	return c.State == nil || c.State.Status != container.StateCreated
}
