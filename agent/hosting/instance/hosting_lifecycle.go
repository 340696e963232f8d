package instance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/containerd/errdefs"

	"github.com/slipway-ci/slipway/agent/network/containerca"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
	"github.com/slipway-ci/slipway/shared/service"
)

// stableAfter is how long a container must run to reset its restart backoff.
const stableAfter = time.Minute

// fetch returns the registry logins and stores the secrets.
func (w *worker) fetch(ctx context.Context, a *service.Assignment) ([]ci.RegistryLogin, error) {
	if !a.Credentials {
		return nil, nil
	}
	creds, err := w.credentials(ctx, a)
	if err != nil {
		return nil, err
	}
	masker := newMasker(creds.Secrets)
	w.note(func(r *record) { r.Secrets, w.masker = creds.Secrets, masker })
	return creds.Registries, nil
}

// credentials asks a coordinator for the registry logins, and for the secrets that an assignment names.
func (w *worker) credentials(ctx context.Context, a *service.Assignment) (*ci.Credentials, error) {
	creds, err := w.m.cfg.Credentials(ctx, a.Key, a.ID)
	if err != nil {
		err = fmt.Errorf("cannot fetch the instance's secrets: %w", err)
		if kind := ci.KindOf(err); kind != ci.NotFound && kind != ci.Forbidden && kind != ci.Invalid {
			err = temporary{err}
		}
		return nil, err
	}
	secrets := map[string][]byte{}
	for _, name := range a.Config.SecretNames() {
		value, ok := creds.Secrets[name]
		if !ok {
			return nil, fmt.Errorf("secret %s was not released to this instance", name)
		}
		if bytes.IndexByte(value, 0) >= 0 {
			return nil, fmt.Errorf("secret %s contains a NUL byte, which an environment variable cannot hold; encode it, for example in base64", name)
		}
		secrets[name] = value
	}
	return &ci.Credentials{Secrets: secrets, Registries: creds.Registries}, nil
}

// prepare puts the secrets, image, volumes and network on the host. It needs a coordinator
// and a registry only the first time.
func (w *worker) prepare(ctx scope, a *service.Assignment) (Attachment, error) {
	rec := w.snapshot()
	if rec.ImageID == "" || a.Image != rec.Resolved && a.Image != rec.Status.Digest {
		if rec.Status.State == service.StatePending || rec.Status.State == service.StatePrepared {
			w.setState(service.StatePulling, "")
		}
		logins, err := w.fetch(ctx, a)
		if err != nil {
			return Attachment{}, err
		}
		image, err := w.m.pull(ctx, a, logins)
		if image.Platforms != "" {
			w.note(func(r *record) {
				r.Status.Digest = image.Digest
				r.Status.Platforms = image.Platforms
			})
		}
		if err != nil {
			return Attachment{}, err
		}
		w.note(func(r *record) { r.Resolved, r.ImageID, r.Status.Digest = a.Image, image.ID, image.Digest })
		image.Release()
	}
	if err := w.checkImageVolumes(ctx, a); err != nil {
		return Attachment{}, err
	}
	if err := w.m.volumes.ensure(ctx.agent, a, rec.Started); err != nil {
		return Attachment{}, err
	}
	return w.m.networks.attachment(ctx.agent, a.Key, w.m.withEndpoints(a.Key, a.Config.Peers))
}

// launch starts the container, which is not running, and creates it if necessary.
func (w *worker) launch(ctx scope, a *service.Assignment, c containerState) error {
	outdated := c.exists && w.snapshot().PasswordChanged
	if c.broken || len(c.stranded) > 0 || outdated {
		if err := w.discard(ctx.agent); err != nil {
			return err
		}
		c = containerState{}
	}
	at, err := w.prepare(ctx, a)
	if err != nil {
		return err
	}
	// A failure is logged by the router, and keeps a new instance from becoming healthy.
	if err := w.m.router.publish(ctx); err != nil && a.Task {
		return temporary{fmt.Errorf("waiting for the service proxy: %w", err)}
	}
	err = w.m.volumes.exclusively(ctx, a, func() error {
		err := w.ensureContainer(ctx.agent, a, c, at)
		if errdefs.IsNotFound(err) {
			w.note(func(r *record) { r.ImageID = "" })
			err = temporary{err} // the image was deleted, and the next try pulls it
		}
		if err != nil {
			return fmt.Errorf("cannot create the container: %w", err)
		}
		if err := containerca.Install(ctx.agent, w.m.engine.api, hostnet.Current(), containerName(a.ID)); err != nil {
			return err
		}
		if err := w.m.engine.putFiles(ctx.agent, containerName(a.ID), a, w.snapshot().Secrets); err != nil || isOneOff(a) {
			return err
		}
		return w.start(ctx, a)
	})
	if err != nil || !isOneOff(a) {
		return err
	}
	if err := w.awaitClient(ctx); err != nil { // without the lock
		return err
	}
	return w.start(ctx, a)
}

// ensureContainer creates the container unless it exists and can start again. Its last run may have
// put a link in the path of a bind mount, so those paths are checked before each start.
func (w *worker) ensureContainer(ctx context.Context, a *service.Assignment, c containerState, at Attachment) error {
	if c.exists && len(c.binds) == 0 {
		return nil
	}
	img, err := w.m.engine.inspectImage(ctx, w.snapshot().ImageID)
	if err != nil {
		return err
	}
	if err := w.adoptLeftovers(ctx, a, img.ID); err != nil {
		return err
	}
	mounts, err := w.arrangeVolumes(ctx, a, img)
	if err != nil || c.exists && c.bindsAmong(mounts) {
		return err
	}
	if c.exists {
		if err := w.discard(ctx); err != nil {
			return err
		}
	}
	w.note(func(r *record) {
		r.Created = true
		r.PasswordChanged = false
	})
	return w.m.engine.create(ctx, a, img, w.m.withHostNetwork(a, at, environment(a, w.snapshot().Secrets)), at, mounts)
}

func (w *worker) start(ctx scope, a *service.Assignment) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	// A policy may have changed the assignment since the goal began.
	if err := w.m.egress.admit(ctx, a.Key, w.snapshot().Assignment.NeedsEgress); err != nil {
		return err
	}
	if err := w.update(func(r *record) { r.Started = true }); err != nil && a.Task {
		return err // without the record, the task could run twice
	}
	err := w.m.engine.start(ctx.agent, a.ID)
	if err == nil || isTemporary(err) || ctx.agent.Err() != nil {
		return err
	}
	// The container may refer to a network that no longer exists, so the next try replaces it.
	_, isMissingInit := errors.AsType[missingInit](err)
	if isMissingInit && !isOneOff(a) { // a client is attached to this container
		w.note(func(r *record) { r.Started = r.Started && !a.Task })
		err = temporary{err}
	}
	return errors.Join(fmt.Errorf("cannot start the container: %w", err), w.discard(ctx.agent))
}

// serve keeps the container running until ctx ends or it cannot be started.
func (w *worker) serve(ctx scope, a *service.Assignment) error {
	limit := &restartLimit{deadline: a.Config.Health.Deadline}
	for restarts := newBackoff(30 * time.Second); ; {
		c, err := w.m.engine.inspect(ctx, a)
		if err != nil {
			return err
		}
		if !c.running {
			w.route(netip.Addr{}, false)
			if w.snapshot().Status.Exits[0].Reason == unobservedExit {
				w.note(func(r *record) { r.Status.Exits[0].Reason += ": " + c.ending() })
			}
			if err := w.launch(ctx, a, c); err != nil {
				return err
			}
			w.setState(service.StateStarting, "")
			if c, err = w.m.engine.inspect(ctx, a); err != nil {
				return err
			}
		} else if err := w.adopt(ctx, a); err != nil {
			return err
		}
		began, ending := time.Now(), c.ending()
		if c.running {
			w.route(c.ip, false)
			if ending, err = w.watch(ctx, a, c, limit); err != nil {
				return err
			}
		}
		w.route(netip.Addr{}, false)
		w.setState(service.StateRestarting, w.describeExit(ctx, ending))
		reason := w.exitReason(ending)
		w.note(func(r *record) { r.Status.Restarted(time.Now(), reason) })
		if time.Since(began) >= stableAfter {
			restarts.Reset()
		}
		if !retry.Pause(ctx, restarts.Next()) {
			return context.Cause(ctx)
		}
	}
}

// adopt takes over a container that is already running.
func (w *worker) adopt(ctx context.Context, a *service.Assignment) error {
	rec := w.snapshot()
	if !running(rec.Status.State) {
		w.setState(service.StateStarting, "")
	}
	if rec.Secrets != nil {
		return nil
	}
	_, err := w.fetch(ctx, a) // the record was lost
	return err
}

// watch checks the container's health, stops it if it stays unhealthy, and returns why it ended.
func (w *worker) watch(ctx context.Context, a *service.Assignment, c containerState, limit *restartLimit) (string, error) {
	checking, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	var unhealthy error
	wg.Go(func() {
		unhealthy = w.checkHealth(checking, a, c, limit)
		for unhealthy != nil && w.halt(checking, a.Config.Stop.Grace) != nil {
			if !retry.Pause(checking, retryInterval) {
				return
			}
		}
	})
	ended, err := w.m.engine.wait(ctx, a)
	stop()
	if wg.Wait(); unhealthy != nil {
		return unhealthy.Error(), err
	}
	return ended.ending(), err
}

// runTask runs the task at most once. Only a temporary error before its start is retried.
func (w *worker) runTask(ctx scope, a *service.Assignment) error {
	rec := w.snapshot()
	if rec.Status.State == service.StateCompleted || rec.Status.State == service.StateFailed && rec.Started {
		return nil
	}
	c, err := w.m.engine.inspect(ctx, a)
	if err != nil {
		return err
	}
	if c.started.IsZero() && !rec.Started && !a.Started {
		if err = w.launch(ctx, a, c); isTemporary(err) || ctx.Err() != nil {
			return errors.Join(err, context.Cause(ctx))
		} else if err != nil {
			w.note(func(r *record) { r.Started = true })
			w.setState(service.StateFailed, err.Error())
			return nil
		}
		if c, err = w.m.engine.inspect(ctx, a); err != nil {
			return err
		}
	}
	w.note(func(r *record) { r.Created, r.Started = true, true })
	if c.started.IsZero() {
		w.setState(service.StateFailed, "the task was interrupted and its outcome is unknown; it is not run again")
		return nil
	}
	if c.running {
		w.setState(service.StateStarting, "")
		return w.awaitTask(ctx, a, c.started)
	}
	w.finishTask(ctx, c)
	return nil
}

func (w *worker) awaitTask(ctx context.Context, a *service.Assignment, started time.Time) error {
	limited, limit := ctx, a.Config.Update.BeforeTimeout
	if limit > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithDeadline(ctx, started.Add(limit))
		defer cancel()
	}
	if isOneOff(a) {
		var stop func()
		limited, stop = w.whileAttached(limited)
		defer stop()
	}
	c, err := w.m.engine.wait(limited, a)
	if err == nil {
		w.finishTask(ctx, c)
		return nil
	}
	if ctx.Err() != nil {
		return err
	}
	// The state comes first: a task that exits with 0 on the signal has not completed.
	if errors.Is(context.Cause(limited), errClientGone) {
		w.setState(service.StateFailed, errClientGone.Error())
	} else {
		w.note(func(r *record) { r.Status.TimedOut = a.Process != "" })
		w.setState(service.StateFailed, w.describeExit(ctx, fmt.Sprintf("did not finish within %s", limit)))
	}
	return w.halt(ctx, a.Config.Stop.Grace)
}

func (w *worker) finishTask(ctx context.Context, c containerState) {
	if c.exists && !c.broken && w.snapshot().Assignment.Process != "" {
		w.note(func(r *record) { r.Exited, r.Status.ExitCode = true, c.exitCode })
	}
	if c.exists && !c.broken && c.exitCode == 0 {
		w.setState(service.StateCompleted, "")
	} else {
		w.setState(service.StateFailed, w.describeExit(ctx, c.ending()))
	}
}

// keep takes the instance out of rotation and no longer restarts it. An instance with
// volumes is stopped, because its replacement needs them.
func (w *worker) keep(ctx context.Context, a *service.Assignment) error {
	c, err := w.m.engine.inspect(ctx, a)
	if err != nil {
		return err
	}
	if c.running {
		w.route(c.ip, true)
		if len(a.Volumes) > 0 {
			w.drain(ctx, a)
			if err := w.halt(ctx, a.Config.Stop.Grace); err != nil {
				return err
			}
		}
		if c, err = w.m.engine.wait(ctx, a); err != nil {
			return err
		}
	}
	w.route(netip.Addr{}, true)
	if rec := w.snapshot(); a.Task && running(rec.Status.State) {
		w.finishTask(ctx, c)
	} else if running(rec.Status.State) {
		w.setState(service.StateFailed, w.describeExit(ctx, c.ending()))
	} else if rec.Status.State == service.StateRestarting {
		w.setState(service.StateFailed, rec.Status.Message)
	}
	return nil
}

// drain waits for the instance's open requests and connections, within the configured time.
func (w *worker) drain(ctx context.Context, a *service.Assignment) {
	limited, cancel := context.WithTimeout(ctx, a.Config.Stop.Drain)
	defer cancel()
	for !a.Task && a.Process == "" {
		err := w.m.router.publish(ctx)
		if err == nil {
			err = w.m.cfg.Proxy.Drain(limited, a.ID)
		}
		if err == nil || !retry.Pause(limited, retryInterval) {
			return
		}
	}
}

// stop drains, stops and removes the container.
func (w *worker) stop(ctx context.Context, a *service.Assignment) error {
	c, err := w.m.engine.inspect(ctx, a)
	if err != nil {
		return err
	}
	if c.running {
		w.route(c.ip, true)
		w.setState(service.StateDraining, "")
		w.drain(ctx, a)
	}
	if c.exists {
		if err := w.remove(ctx, a.Config.Stop.Grace); err != nil {
			return err
		}
	}
	w.route(netip.Addr{}, true)
	w.setState(service.StateStopped, "")
	return nil
}

func (w *worker) remove(ctx context.Context, grace time.Duration) error {
	if err := w.halt(ctx, grace); err != nil {
		return err
	}
	w.route(netip.Addr{}, true)
	return w.discard(ctx)
}

// halt gives a running container its stop signal, and kills it after the grace period.
func (w *worker) halt(ctx context.Context, grace time.Duration) error {
	w.pausing.RLock()
	defer w.pausing.RUnlock()
	e := w.m.engine
	c, err := e.inspectID(ctx, w.key, w.id)
	if err != nil || !c.running {
		return err
	}
	began, left := time.Now(), grace
	handled, finished := w.stopShell(ctx, c, grace)
	if handled {
		left = 0 // only suspended shells remain, or the grace period has ended
	}
	if err := e.stop(ctx, w.id, left); err != nil {
		return err
	}
	after, err := e.inspectID(ctx, w.key, w.id)
	overdue := !finished && grace > 0 && time.Since(began) >= grace
	killed := overdue && after.exitCode == 128+int(syscall.SIGKILL) && c.stopSignal != syscall.SIGKILL
	if killed != w.snapshot().Status.Killed {
		w.note(func(r *record) { r.Status.Killed = killed })
	}
	return err
}

// discard removes a stopped container, and keeps the end of its output and the data that is on no volume of the service.
func (w *worker) discard(ctx context.Context) error {
	c, err := w.m.engine.inspectID(ctx, w.key, w.id)
	if err != nil {
		return err
	}
	hasData := len(c.stranded) > 0 && !c.started.IsZero()
	if hasData {
		if err := w.rescue(ctx, c); err != nil {
			return err
		}
	}
	w.saveLog(ctx)
	keep := w.keepLeftovers(c) || hasData // the original of rescued data stays as a backup
	return w.m.engine.removeContainer(ctx, containerName(w.id), !keep)
}
