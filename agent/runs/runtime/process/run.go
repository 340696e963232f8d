package process

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/base/rmtree"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Start launches an init for the step. It does nothing if the step was already started or stopped.
func (r *Runtime) Start(ctx context.Context, h runtime.Handle) error {
	dir, err := r.dirOf(h)
	if err != nil {
		return err
	}
	if claimed, err := stepinit.Claimed(dir); err != nil || claimed {
		return err
	}
	s, err := readSpec(dir)
	if err != nil && !missing(err) {
		return &runtime.Problem{Reason: ci.ReasonInfra, Err: err}
	}
	if err := createSymlinks(s); err != nil {
		return err
	}
	if err := r.applyLimits(ctx, dir, s); err != nil {
		return &runtime.Problem{Reason: ci.ReasonInfra, Err: err}
	}
	err = r.inits.run(ctx, h.Attempt, dir, s.Aliases)
	if err == nil || ctx.Err() != nil {
		return err
	}
	if claimed, claimErr := stepinit.Claimed(dir); claimErr == nil && claimed && errors.Is(err, stepinit.ErrNoInit) {
		// The init was killed, possibly after starting the command. Wait reports the outcome.
		r.cfg.Log.Warn("slipway-init exited while starting a step", "attempt", h.Attempt, "error", err)
		return nil
	}
	return diskProblem(err)
}

// applyLimits creates a step's cgroups and adds them to the init's spec.
func (r *Runtime) applyLimits(ctx context.Context, dir string, s runtime.Spec) error {
	dirs, err := r.groups.create(s)
	if err != nil {
		err = errors.Join(err, removeGroups(ctx, dirs)) // they are not in the spec yet, so Remove would miss them
		return fmt.Errorf("cannot limit the resources of step %s: %w", s.Step, err)
	}
	if len(dirs) == 0 {
		return nil
	}
	var spec stepinit.Spec
	if err := readFile(dir, stepinit.SpecFile, &spec); err != nil {
		return err
	}
	spec.Cgroups, spec.Unified = dirs, r.groups.unified
	return stepinit.WriteSpec(dir, spec)
}

// Wait blocks until the init has exited, and returns the outcome that it recorded.
func (r *Runtime) Wait(ctx context.Context, h runtime.Handle) (runtime.Exit, error) {
	dir, err := r.dirOf(h)
	if err != nil {
		return runtime.Exit{}, err
	}
	w, err := stepinit.OpenWatch(dir)
	if missing(err) {
		return exitOfRemoved(), nil
	}
	if err != nil {
		return runtime.Exit{}, err
	}
	_, err = w.Gone(ctx, -1)
	if err = errors.Join(err, w.Close()); err != nil {
		return runtime.Exit{}, err
	}
	claimed, err := stepinit.Claimed(dir)
	if err != nil {
		return runtime.Exit{}, err
	}
	e, ok, err := stepinit.ReadExit(dir)
	switch {
	case ok:
		return exitFromRecord(e, stepinit.Ordered(dir)), nil
	case !exists(dir):
		return exitOfRemoved(), nil
	case err != nil:
		return runtime.Exit{}, err
	case !claimed:
		return runtime.Exit{}, ci.Errorf(ci.Conflict, "cannot wait for attempt %s: it was not started", h.Attempt)
	}
	return r.handleLostInit(ctx, h.Attempt, dir)
}

func exitOfRemoved() runtime.Exit {
	return runtime.Exit{Code: -1, Reason: ci.ReasonInfra, At: time.Now(), Message: "the step's process was removed while it ran"}
}

// handleLostInit returns the outcome of a step whose init left no exit record, and kills its
// remaining processes.
func (r *Runtime) handleLostInit(ctx context.Context, attempt ci.AttemptID, dir string) (runtime.Exit, error) {
	r.inits.reap(attempt)
	e := runtime.Exit{
		Code: -1, Reason: ci.ReasonInfra, At: time.Now(),
		Message: "the step's init process was killed, so its exit status is unknown; its remaining processes were killed too",
	}
	id, known, err := stepinit.ReadIdentity(dir)
	if err != nil || !known {
		return e, err
	}
	boot, err := stepinit.BootID()
	if err == nil && boot != id.Boot {
		e.Message = "the host was restarted while the step ran"
		return e, nil
	}
	return e, errors.Join(err, r.killLeftovers(ctx, dir, id))
}

func (r *Runtime) killLeftovers(ctx context.Context, dir string, id stepinit.Identity) error {
	var spec stepinit.Spec
	if err := readFile(dir, stepinit.SpecFile, &spec); err != nil && !missing(err) {
		return err
	}
	for {
		n, err := stepinit.Sweep(id, spec.Cgroups)
		if err != nil || n == 0 {
			return err
		}
		if err := retry.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}

// exitFromRecord converts an exit record. stopRequested says whether the agent stopped the step.
func exitFromRecord(e stepinit.Exit, stopRequested bool) runtime.Exit {
	out := runtime.Exit{Code: e.Code, At: e.At, Usage: ci.Usage{
		CPU: e.CPU, MaxMemory: e.MaxRSS, ReadBytes: e.ReadBytes, WriteBytes: e.WriteBytes,
	}}
	switch {
	case e.Fenced:
		out.Reason, out.Message = ci.ReasonSelfFenced, runtime.FencedText
	case e.Error != "":
		out.Message = e.Error
	case e.Stopped && !stopRequested:
		// The exit code is not the step's own result: many programs exit with 0 on SIGTERM.
		out.Reason, out.Message = ci.ReasonInfra, "the step was stopped by an external signal to its init"
	case e.OOM && !e.Stopped:
		out.Reason, out.Message = ci.ReasonOOM, "the step used more memory than its limit"
	case e.Lost > 0:
		out.Message = fmt.Sprintf("%d bytes of output could not be written to the host's disk", e.Lost)
	case e.Signal != 0:
		out.Message = "ended by signal " + unix.SignalName(syscall.Signal(e.Signal))
	}
	return out
}

// Stop makes the init signal the step and kill it after the grace period, and waits for that.
func (r *Runtime) Stop(ctx context.Context, h runtime.Handle, signal string, grace time.Duration) error {
	dir, err := r.dirOf(h)
	if err != nil {
		return err
	}
	num, err := runtime.Signal(signal)
	if err != nil {
		return err
	}
	return r.stop(ctx, h.Attempt, dir, stepinit.Order{Signal: int(num), Grace: grace})
}

func (r *Runtime) stop(ctx context.Context, attempt ci.AttemptID, dir string, o stepinit.Order) error {
	if err := stepinit.Stop(ctx, dir, o); err != nil {
		return err
	}
	_, ok, err := stepinit.ReadExit(dir)
	if ok || !exists(dir) {
		return nil
	}
	if err == nil {
		_, err = r.handleLostInit(ctx, attempt, dir)
	}
	return err
}

// Remove kills what still runs and deletes the attempt's directory.
func (r *Runtime) Remove(ctx context.Context, h runtime.Handle) error {
	dir, err := r.dirOf(h)
	if err != nil {
		return err
	}
	if !stepinit.Ended(dir) { // the init writes the exit record last, when nothing is left to stop
		if err := r.stop(ctx, h.Attempt, dir, stepinit.Order{Signal: int(unix.SIGKILL)}); err != nil {
			return err
		}
	}
	if exists(filepath.Join(dir, specFile)) { // without it, Start created no cgroups
		var spec stepinit.Spec
		if err := readFile(dir, stepinit.SpecFile, &spec); err != nil && !missing(err) {
			return err
		}
		if err := removeGroups(ctx, spec.Cgroups); err != nil {
			return err
		}
	}
	r.inits.reap(h.Attempt)
	// After the rename no reader finds half a directory, and Sweep deletes what is left.
	trash := filepath.Join(r.cfg.Root, trashPrefix+string(h.Attempt))
	if err = os.Rename(dir, trash); err == nil || missing(err) {
		err = rmtree.RemoveAll(trash)
	}
	if err != nil {
		return fmt.Errorf("cannot remove the directory of attempt %s: %w", h.Attempt, err)
	}
	return nil
}

// trashPrefix marks a directory that is being deleted. Attempt IDs contain no dots.
const trashPrefix = ".removed-"

func writeSpec(dir string, s runtime.Spec) error {
	b, err := json.Marshal(s)
	if err != nil {
		return err
	}
	// It may hold secrets in Env.
	return os.WriteFile(filepath.Join(dir, specFile), b, 0o600)
}

func readSpec(dir string) (runtime.Spec, error) {
	var s runtime.Spec
	err := readFile(dir, specFile, &s)
	return s, err
}

func readFile(dir, name string, v any) error {
	b, err := os.ReadFile(filepath.Join(dir, name))
	if err == nil {
		err = json.Unmarshal(b, v)
	}
	if err != nil {
		return fmt.Errorf("cannot read the prepared step in %s: %w", dir, err)
	}
	return nil
}

func exists(dir string) bool {
	_, err := os.Lstat(dir)
	return err == nil
}

func isDiskFull(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }
