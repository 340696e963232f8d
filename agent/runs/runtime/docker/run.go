package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Wait blocks until the step has exited and returns its outcome. It retries while the engine is
// unavailable.
func (r *Runtime) Wait(ctx context.Context, h runtime.Handle) (runtime.Exit, error) {
	id, err := containerRef(h)
	if err != nil {
		return runtime.Exit{}, err
	}
	pause := engineBackoff()
	// Waiting for a container that was never started would block forever.
	inspectFirst := !r.stateOf(h.Attempt).started.Load()
	for wasUnavailable := false; ; {
		var err error
		if !inspectFirst {
			var e runtime.Exit
			var ok bool
			if e, ok, err = r.awaitSuccess(ctx, h, id); ok {
				r.stateOf(h.Attempt).markEnded()
				return e, nil
			}
		}
		var c container.InspectResponse
		if err == nil {
			c, err = r.api().ContainerInspect(ctx, id)
		}
		inspectFirst = false
		var e runtime.Exit
		if err == nil && (c.State == nil || !c.State.Running) {
			if e, err = r.exitOf(ctx, h, c, wasUnavailable); err == nil {
				r.stateOf(h.Attempt).markEnded()
				return e, nil
			}
		}
		switch {
		case errdefs.IsNotFound(err):
			return r.exitOfRemoved(h), nil
		case err != nil && !isUnavailable(ctx, err):
			return e, err
		case err != nil:
			wasUnavailable = true
			r.cfg.Log.Warn("the engine does not answer", "attempt", h.Attempt, "err", err)
		default:
			continue // still running
		}
		if err := pause.Sleep(ctx); err != nil {
			return runtime.Exit{}, err
		}
	}
}

var errPassed = errors.New("the step has passed")

// awaitSuccess waits for the step to exit, and reports whether it exited by itself with code 0. It
// returns as soon as the exit record shows that. The init writes the record after all other
// processes are gone, about 40 ms before the engine sees the exit.
func (r *Runtime) awaitSuccess(ctx context.Context, h runtime.Handle, id string) (e runtime.Exit, ok bool, err error) {
	began := time.Now()
	early, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(r.stateOf(h.Attempt).recorded, func() {
		if _, ok := r.recordedSuccess(h, began); ok {
			cancel(errPassed)
		}
	})()
	code, err := r.awaitExit(early, id)
	if !errors.Is(err, errPassed) && (err != nil || code != 0) {
		return e, false, err
	}
	e, ok = r.recordedSuccess(h, began)
	return e, ok, nil
}

// awaitExit waits until the container is not running. It returns the exit code, or -1 if the
// engine's response has an error.
func (r *Runtime) awaitExit(ctx context.Context, id string) (code int64, err error) {
	done, failed := r.api().ContainerWait(ctx, id, container.WaitConditionNotRunning)
	// Cancellation also arrives on failed. Selecting on ctx instead would leak the client's goroutine.
	select {
	case end := <-done:
		if end.Error != nil {
			return -1, nil
		}
		return end.StatusCode, nil
	case err := <-failed:
		if ctx.Err() != nil {
			return -1, context.Cause(ctx)
		}
		return -1, err
	}
}

// recordedSuccess returns the outcome if the exit record shows that the command exited by itself
// with code 0. The container then needs no inspection.
func (r *Runtime) recordedSuccess(h runtime.Handle, began time.Time) (e runtime.Exit, ok bool) {
	rec := r.readExitRecord(h)
	if !exitedByItself(rec) || rec.Code != 0 {
		return e, false
	}
	e = runtime.Exit{At: time.Now(), Usage: recordedUsage(rec)}
	if rec.At.After(began) && rec.At.Before(e.At) { // the step can forge the time
		e.At = rec.At
	}
	return e, true
}

func recordedUsage(rec *stepinit.Exit) ci.Usage {
	return ci.Usage{CPU: rec.CPU, MaxMemory: rec.MaxRSS, ReadBytes: rec.ReadBytes, WriteBytes: rec.WriteBytes}
}

// exitOf returns the outcome of a container that is not running.
func (r *Runtime) exitOf(ctx context.Context, h runtime.Handle, c container.InspectResponse, wasUnavailable bool) (runtime.Exit, error) {
	st := c.State
	if st == nil {
		return runtime.Exit{}, ci.Errorf(ci.Internal, "cannot read the state of attempt %s: the engine returned none", h.Attempt)
	}
	if unstartable(c) {
		return runtime.Exit{Code: st.ExitCode, At: time.Now(), Message: unstartableText(c, c.Path, st.Error)}, nil
	}
	if st.Status == container.StateCreated {
		return runtime.Exit{}, ci.Errorf(ci.Conflict, "cannot wait for attempt %s: it was not started", h.Attempt)
	}
	e := runtime.Exit{Code: st.ExitCode, Message: st.Error}
	var err error
	if e.At, err = time.Parse(time.RFC3339Nano, st.FinishedAt); err != nil {
		e.At = time.Now()
	}
	rec := r.readExitRecord(h)
	if rec != nil {
		e.Usage = recordedUsage(rec)
	}
	return r.classifyExit(ctx, h, c, e, rec, wasUnavailable)
}

// classifyExit finds the reason behind an exit code. The engine's code takes precedence over the
// exit record, unless the engine itself caused that code.
func (r *Runtime) classifyExit(ctx context.Context, h runtime.Handle, c container.InspectResponse, e runtime.Exit, rec *stepinit.Exit, wasUnavailable bool) (runtime.Exit, error) {
	if rec != nil && rec.Fenced && findMount(c.Mounts, leaseTarget) != nil {
		e.Reason, e.Message = ci.ReasonSelfFenced, runtime.FencedText
		return e, nil
	}
	// After an external stop signal, the exit code is not the step's own result: many programs exit
	// with 0 on SIGTERM.
	signaled := rec != nil && rec.Stopped
	if e.Code == 0 && !signaled || r.stateOf(h.Attempt).stopping.Load() {
		return e, nil
	}
	if !signaled && (c.State.OOMKilled || rec != nil && rec.OOM && rec.Code == e.Code) {
		return oom(e), nil
	}
	foreign := r.wrongPlatform(ctx, c)
	if foreign != nil {
		e.Reason = ci.ReasonImagePlatform
		e.Message = foreign.Error()
		return e, nil
	}
	if c.Path == initTarget && (e.Code == 126 || e.Code == 127) {
		return r.explainExecFailure(ctx, e, c)
	}
	// Older versions of runc exit with 1 if they cannot execute the entry point, and newer ones with 255.
	if (e.Code == 1 || e.Code == 255) && rec == nil && len(wrappedCommand(c)) > 0 {
		checked, err := r.checkInitPlatform(ctx, e, c)
		if err != nil || checked.Reason != "" || e.Code == 1 {
			return checked, err
		}
	}
	if e.Code == exitUnobserved && exitedByItself(rec) && rec.Code != exitUnobserved {
		return preferRecord(e, rec), nil
	}
	killed := initKilled(c, e.Code, h, rec)
	if e.Code != 137 && e.Code != 143 && !killed && !signaled {
		return e, nil
	}
	if wasUnavailable {
		e.Reason, e.Message = ci.ReasonDockerRestarted, "the Docker engine was restarted, which killed the step"
		return preferRecord(e, rec), nil
	}
	e, sawExit, err := r.findKillCause(ctx, e, c)
	if (killed || signaled && !sawExit) && err == nil && e.Reason == "" {
		// The engine has no event for the kill, for example because it has restarted since.
		e.Reason, e.Message = ci.ReasonInfra, "the container was killed from outside"
	}
	if e.Reason == ci.ReasonInfra {
		e = preferRecord(e, rec)
	}
	return e, err
}

// exitUnobserved is the code that engines report for a container that exited while both the engine
// and its shim were down.
const exitUnobserved = 255

func oom(e runtime.Exit) runtime.Exit {
	e.Reason, e.Message = ci.ReasonOOM, "the step used more memory than its limit"
	return e
}

// findKillCause searches the engine's recent events for an OOM kill or a kill request. Old engines
// leave OOMKilled unset if the exit arrives before the OOM event. sawExit reports whether the
// events still include the exit.
func (r *Runtime) findKillCause(ctx context.Context, e runtime.Exit, c container.InspectResponse) (out runtime.Exit, sawExit bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	now := time.Now()
	msgs, errs := r.api().Events(ctx, events.ListOptions{
		// The container's start time could be in the future after a clock change, which engines
		// reject. They keep only a few hundred events anyway.
		Since: "1.0", Until: fmt.Sprintf("%d.%09d", now.Unix(), now.Nanosecond()),
		Filters: filters.NewArgs(filters.Arg("container", c.ID), filters.Arg("event", "oom"), filters.Arg("event", "kill"), filters.Arg("event", "die")),
	})
	outside := false
	for {
		select {
		case m := <-msgs:
			if m.Action == events.ActionOOM {
				e = oom(e)
			}
			outside, sawExit = outside || m.Action == events.ActionKill, sawExit || m.Action == events.ActionDie
		case err := <-errs:
			if !errors.Is(err, io.EOF) && err != nil {
				return e, sawExit, err
			}
			if e.Reason == "" && outside {
				if err := r.checkNewConnection(ctx); err != nil {
					return e, sawExit, err
				}
				e.Reason = ci.ReasonInfra
				e.Message = "the container was killed from outside, through the Docker engine"
			}
			return e, sawExit, nil
		}
	}
}

// checkNewConnection fails if the engine accepts no new connections. That detects a shutdown,
// during which the engine kills containers but still serves existing connections.
func (r *Runtime) checkNewConnection(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	api, err := r.connect()
	if err != nil {
		return err
	}
	_, err = api.Ping(ctx)
	return errors.Join(err, api.Close())
}

// Stop signals the container's pid 1, and kills it after the grace period. The kernel then kills
// the container's other processes.
func (r *Runtime) Stop(ctx context.Context, h runtime.Handle, signal string, grace time.Duration) error {
	id, err := containerRef(h)
	if err != nil {
		return err
	}
	sig, err := runtime.Signal(signal)
	if err != nil {
		return err
	}
	r.stateOf(h.Attempt).stopping.Store(true)
	if sig != 9 && grace > 0 {
		if running, err := r.kill(ctx, id, strconv.Itoa(int(sig))); err != nil || !running {
			return err
		}
		within, cancel := context.WithTimeout(ctx, grace)
		err := r.awaitExitWithRetry(within, id)
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
	}
	if running, err := r.kill(ctx, id, "SIGKILL"); err != nil || !running {
		return err
	}
	return r.awaitExitWithRetry(ctx, id)
}

// kill sends a signal and reports whether the container was running.
func (r *Runtime) kill(ctx context.Context, id, signal string) (running bool, err error) {
	for pause := engineBackoff(); ; {
		err := r.api().ContainerKill(ctx, id, signal)
		switch {
		case err == nil:
			return true, nil
		case errdefs.IsNotFound(err), errdefs.IsConflict(err) && strings.Contains(err.Error(), "not running"):
			return false, nil
		case !isUnavailable(ctx, err):
			return false, fmt.Errorf("cannot send signal %s to container %s: %w", signal, id, err)
		}
		if err := pause.Sleep(ctx); err != nil {
			return false, err
		}
	}
}

func (r *Runtime) awaitExitWithRetry(ctx context.Context, id string) error {
	for pause := engineBackoff(); ; {
		_, err := r.awaitExit(ctx, id)
		if err == nil || errdefs.IsNotFound(err) {
			return nil
		}
		if !isUnavailable(ctx, err) {
			return err
		}
		if err := pause.Sleep(ctx); err != nil {
			return err
		}
	}
}

// Remove kills and deletes the container, its anonymous volumes, and the objects that the step
// created through its Docker socket. That socket must already be closed. The sandbox is reused, or
// removed in the background.
func (r *Runtime) Remove(ctx context.Context, h runtime.Handle) error {
	id, err := containerRef(h)
	if err != nil {
		return err
	}
	m := r.stateOf(h.Attempt)
	m.stopping.Store(true)
	if err := m.lockCreate(ctx); err != nil {
		return err
	}
	defer func() { <-m.creating }()
	joined, err := r.sandboxesOf(ctx, h, m)
	if err != nil {
		return err
	}
	if err := r.awaitRecordedExit(ctx, h, id); err != nil {
		return err
	}
	if h.Image != "" {
		r.ledger.noteUse(h.Image, true) // before the removal makes the image reclaimable
	}
	if err := r.removeContainer(ctx, id); err != nil {
		return fmt.Errorf("cannot remove attempt %s: %w", h.Attempt, err)
	}
	if err := dropSpool(h); err != nil {
		return fmt.Errorf("cannot remove the log of attempt %s: %w", h.Attempt, err)
	}
	if h.Services && !h.DockerSocket {
		if err := r.removeChildren(ctx, h.Attempt); err != nil {
			return err
		}
	}
	if h.DockerSocket {
		if err := errors.Join(r.removeChildren(ctx, h.Attempt), r.removeOrphans(ctx, h.Attempt)); err != nil {
			return err
		}
		if err := r.removeBudget(ctx, h); err != nil {
			return err
		}
	}
	r.forget(h.Attempt)
	r.releaseSandboxes(m, joined)
	return nil
}

// awaitRecordedExit waits for the engine to see an exit that the init has already recorded.
// Removing the container in between can leave its file system mounted.
func (r *Runtime) awaitRecordedExit(ctx context.Context, h runtime.Handle, id string) error {
	if h.Record == "" || !stepinit.Ended(h.Record) {
		return nil
	}
	within, cancel := context.WithTimeout(ctx, recordedExitTimeout)
	defer cancel()
	_, _ = r.awaitExit(within, id) // the removal reports any error
	return context.Cause(ctx)
}

// recordedExitTimeout is longer than engines need. The wait is bounded because a step can forge the
// record.
const recordedExitTimeout = time.Second

// sandboxesOf returns the sandbox that an attempt's container has joined, and any that was claimed
// but not used.
func (r *Runtime) sandboxesOf(ctx context.Context, h runtime.Handle, m *attemptState) ([]string, error) {
	claimed := r.claimedSandbox(m)
	var all []string
	if claimed != "" {
		all = append(all, claimed)
	}
	if h.ID == "" && h.Sandbox == "" && claimed == "" {
		// The agent crashed before it journaled the handle.
		switch c, err := r.api().ContainerInspect(ctx, containerName(h.Attempt)); {
		case err == nil && c.Config != nil:
			h.Sandbox = c.Config.Labels[LabelSandbox]
		case err != nil && !errdefs.IsNotFound(err):
			return nil, fmt.Errorf("cannot inspect the container of attempt %s: %w", h.Attempt, err)
		}
	}
	// Sandboxes are deleted by name, so validate a name that comes from the journal.
	if h.Sandbox != claimed && strings.HasPrefix(h.Sandbox, sandboxPrefix) {
		all = append(all, h.Sandbox)
	}
	return all, nil
}
