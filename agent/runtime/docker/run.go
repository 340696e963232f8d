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

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/agent/stepinit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Wait waits for the container, however often the engine goes away meanwhile.
func (r *Runtime) Wait(ctx context.Context, h runtime.Handle) (runtime.Exit, error) {
	id, err := ref(h)
	if err != nil {
		return runtime.Exit{}, err
	}
	pause := engineBackoff()
	// Waiting for a container that was never started would take for ever.
	look := !r.memo(h.Attempt).started.Load()
	for wasAway := false; ; {
		var err error
		if !look {
			var e runtime.Exit
			var ok bool
			if e, ok, err = r.passes(ctx, h, id); ok {
				r.memo(h.Attempt).end()
				return e, nil
			}
		}
		var c container.InspectResponse
		if err == nil {
			c, err = r.api().ContainerInspect(ctx, id)
		}
		look = false
		var e runtime.Exit
		if err == nil && (c.State == nil || !c.State.Running) {
			if e, err = r.exit(ctx, h, c, wasAway); err == nil {
				r.memo(h.Attempt).end()
				return e, nil
			}
		}
		switch {
		case errdefs.IsNotFound(err):
			return r.removed(h), nil
		case err != nil && !away(ctx, err):
			return e, err
		case err != nil:
			wasAway = true
			r.cfg.Log.Warn("the engine does not answer", "attempt", h.Attempt, "err", err)
		default:
			continue // it runs
		}
		if err := pause.Sleep(ctx); err != nil {
			return runtime.Exit{}, err
		}
	}
}

var errPassed = errors.New("the step has passed")

// passes waits until the step has ended, and tells whether that is a plain 0. An init
// writes its record when all else in the container is gone; the engine needs some forty
// milliseconds more to see the end, and has nothing to add to that one.
func (r *Runtime) passes(ctx context.Context, h runtime.Handle, id string) (e runtime.Exit, ok bool, err error) {
	began := time.Now()
	early, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(r.memo(h.Attempt).recorded, func() {
		if _, ok := r.passed(h, began); ok {
			cancel(errPassed)
		}
	})()
	code, err := r.gone(early, id)
	if !errors.Is(err, errPassed) && (err != nil || code != 0) {
		return e, false, err
	}
	e, ok = r.passed(h, began)
	return e, ok, nil
}

// gone waits until the container does not run, and returns its exit code, or -1 where
// the engine has more to say of it.
func (r *Runtime) gone(ctx context.Context, id string) (code int64, err error) {
	done, failed := r.api().ContainerWait(ctx, id, container.WaitConditionNotRunning)
	// The end of ctx comes as an error too; not to take it from there would leak.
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

// passed is the end of a container of which the engine has said 0, if its init says so
// too: there is nothing left to ask.
func (r *Runtime) passed(h runtime.Handle, began time.Time) (e runtime.Exit, ok bool) {
	rec := r.record(h)
	if !natural(rec) || rec.Code != 0 {
		return e, false
	}
	e = runtime.Exit{At: time.Now(), Usage: spent(rec)}
	if rec.At.After(began) && rec.At.Before(e.At) { // the step could have written anything
		e.At = rec.At
	}
	return e, true
}

func spent(rec *stepinit.Exit) ci.Usage {
	return ci.Usage{CPU: rec.CPU, MaxMemory: rec.MaxRSS, ReadBytes: rec.ReadBytes, WriteBytes: rec.WriteBytes}
}

// exit tells how a container ended.
func (r *Runtime) exit(ctx context.Context, h runtime.Handle, c container.InspectResponse, wasAway bool) (runtime.Exit, error) {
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
	rec := r.record(h)
	if rec != nil {
		e.Usage = spent(rec)
	}
	return r.judge(ctx, h, c, e, rec, wasAway)
}

// judge finds out what lies behind an exit code. The engine's code counts before
// the record, but where the code is that of the engine's own doing.
func (r *Runtime) judge(ctx context.Context, h runtime.Handle, c container.InspectResponse, e runtime.Exit, rec *stepinit.Exit, wasAway bool) (runtime.Exit, error) {
	if rec != nil && rec.Fenced && mounted(c.Mounts, leaseTarget) != nil {
		e.Reason, e.Message = ci.ReasonSelfFenced, runtime.FencedText
		return e, nil
	}
	// Somebody else told the step to end, and whatever it made of that is not its own end:
	// many programs answer with 0.
	told := rec != nil && rec.Stopped
	if e.Code == 0 && !told || r.memo(h.Attempt).stopping.Load() {
		return e, nil
	}
	if !told && (c.State.OOMKilled || rec != nil && rec.OOM && rec.Code == e.Code) {
		return oom(e), nil
	}
	foreign := r.wrongPlatform(ctx, c)
	if foreign != nil {
		e.Reason = ci.ReasonImagePlatform
		e.Message = foreign.Error()
		return e, nil
	}
	if c.Path == initTarget && (e.Code == 126 || e.Code == 127) {
		return r.unstarted(ctx, e, c)
	}
	if e.Code == 1 && rec == nil && len(below(c)) > 0 {
		return r.foreignInit(ctx, e, c)
	}
	if e.Code == unseen && natural(rec) && rec.Code != unseen {
		return byRecord(e, rec), nil
	}
	killed := initKilled(c, e.Code, h, rec)
	if e.Code != 137 && e.Code != 143 && !killed && !told {
		return e, nil
	}
	if wasAway {
		e.Reason, e.Message = ci.ReasonDockerRestarted, "the Docker engine was restarted, which killed the step"
		return byRecord(e, rec), nil
	}
	e, saw, err := r.killed(ctx, e, c)
	if (killed || told && !saw) && err == nil && e.Reason == "" {
		// Who did it the engine does not remember: it was restarted since.
		e.Reason, e.Message = ci.ReasonInfra, "the container was killed from outside"
	}
	if e.Reason == ci.ReasonInfra {
		e = byRecord(e, rec)
	}
	return e, err
}

// unseen is what engines say of a container that ended while neither they nor its shim were
// there to see it.
const unseen = 255

func oom(e runtime.Exit) runtime.Exit {
	e.Reason, e.Message = ci.ReasonOOM, "the step used more memory than its limit"
	return e
}

// killed asks the engine's recent events who killed a container: old engines
// leave OOMKilled unset when the exit overtakes the news of it. Saw tells whether it
// remembers the end at all.
func (r *Runtime) killed(ctx context.Context, e runtime.Exit, c container.InspectResponse) (out runtime.Exit, saw bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	now := time.Now()
	msgs, errs := r.api().Events(ctx, events.ListOptions{
		// Not since its start: a clock that went back would make that later than
		// now, which engines refuse. They remember a few hundred events at most.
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
			outside, saw = outside || m.Action == events.ActionKill, saw || m.Action == events.ActionDie
		case err := <-errs:
			if !errors.Is(err, io.EOF) && err != nil {
				return e, saw, err
			}
			if e.Reason == "" && outside {
				if err := r.leaving(ctx); err != nil {
					return e, saw, err
				}
				e.Reason = ci.ReasonInfra
				e.Message = "the container was killed from outside, through the Docker engine"
			}
			return e, saw, nil
		}
	}
}

// leaving is an error when the engine takes no new callers: one that shuts down
// kills its containers while it still answers those that it has.
func (r *Runtime) leaving(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	api, err := r.connect()
	if err != nil {
		return err
	}
	_, err = api.Ping(ctx)
	return errors.Join(err, api.Close())
}

// Stop signals the container's first process, and kills the container after the
// grace; the kernel then ends all that is in it.
func (r *Runtime) Stop(ctx context.Context, h runtime.Handle, signal string, grace time.Duration) error {
	id, err := ref(h)
	if err != nil {
		return err
	}
	sig, err := runtime.Signal(signal)
	if err != nil {
		return err
	}
	r.memo(h.Attempt).stopping.Store(true)
	if sig != 9 && grace > 0 {
		if running, err := r.kill(ctx, id, strconv.Itoa(int(sig))); err != nil || !running {
			return err
		}
		within, cancel := context.WithTimeout(ctx, grace)
		err := r.untilGone(within, id)
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
	}
	if running, err := r.kill(ctx, id, "SIGKILL"); err != nil || !running {
		return err
	}
	return r.untilGone(ctx, id)
}

// kill sends a signal and tells whether there was anything to send it to.
func (r *Runtime) kill(ctx context.Context, id, signal string) (running bool, err error) {
	for pause := engineBackoff(); ; {
		err := r.api().ContainerKill(ctx, id, signal)
		switch {
		case err == nil:
			return true, nil
		case errdefs.IsNotFound(err), errdefs.IsConflict(err) && strings.Contains(err.Error(), "not running"):
			return false, nil
		case !away(ctx, err):
			return false, fmt.Errorf("cannot send signal %s to container %s: %w", signal, id, err)
		}
		if err := pause.Sleep(ctx); err != nil {
			return false, err
		}
	}
}

func (r *Runtime) untilGone(ctx context.Context, id string) error {
	for pause := engineBackoff(); ; {
		_, err := r.gone(ctx, id)
		if err == nil || errdefs.IsNotFound(err) {
			return nil
		}
		if !away(ctx, err) {
			return err
		}
		if err := pause.Sleep(ctx); err != nil {
			return err
		}
	}
}

// Remove kills and deletes the container with its anonymous volumes, and what the
// step made through its Docker socket, which must be closed by now. The sandbox
// goes a moment later: nobody shall wait for it.
func (r *Runtime) Remove(ctx context.Context, h runtime.Handle) error {
	id, err := ref(h)
	if err != nil {
		return err
	}
	m := r.memo(h.Attempt)
	m.stopping.Store(true)
	if err := m.awaitCreate(ctx); err != nil {
		return err
	}
	defer func() { <-m.creating }()
	joined, err := r.joined(ctx, h, m)
	if err != nil {
		return err
	}
	if err := r.settle(ctx, h, id); err != nil {
		return err
	}
	if h.Image != "" {
		r.book.used(h.Image, true) // before it may go: until now it was in use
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
		if err := errors.Join(r.removeChildren(ctx, h.Attempt), r.removeStrays(ctx, h.Attempt)); err != nil {
			return err
		}
		if err := r.revoke(ctx, h); err != nil {
			return err
		}
	}
	r.forget(h.Attempt)
	r.release(m, joined)
	return nil
}

// settle lets the engine see the end of a container whose init has recorded it: one that
// is removed in that moment may leave its file system mounted.
func (r *Runtime) settle(ctx context.Context, h runtime.Handle, id string) error {
	if h.Record == "" || !stepinit.Ended(h.Record) {
		return nil
	}
	within, cancel := context.WithTimeout(ctx, settleWait)
	defer cancel()
	_, _ = r.gone(within, id) // who removes it finds out
	return context.Cause(ctx)
}

// settleWait is more than engines need; a step may have forged the record.
const settleWait = time.Second

// joined lists the sandboxes of an attempt: that of its container, and one that
// was claimed for it in vain.
func (r *Runtime) joined(ctx context.Context, h runtime.Handle, m *memo) ([]string, error) {
	claimed := r.held(m)
	var all []string
	if claimed != "" {
		all = append(all, claimed)
	}
	if h.ID == "" && h.Sandbox == "" && claimed == "" {
		// From an agent that crashed before it knew what it had made.
		switch c, err := r.api().ContainerInspect(ctx, name(h.Attempt)); {
		case err == nil && c.Config != nil:
			h.Sandbox = c.Config.Labels[LabelSandbox]
		case err != nil && !errdefs.IsNotFound(err):
			return nil, fmt.Errorf("cannot inspect the container of attempt %s: %w", h.Attempt, err)
		}
	}
	// The name is deleted by: it must be one of ours, whatever a journal says.
	if h.Sandbox != claimed && strings.HasPrefix(h.Sandbox, sandboxPrefix) {
		all = append(all, h.Sandbox)
	}
	return all, nil
}
