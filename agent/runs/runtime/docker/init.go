package docker

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/agent/runs/stepshell"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// initTarget is the init's path inside the container.
	initTarget = stepinit.ContainerPath
	// recordTarget is where pid 1 puts the output and its exit record, leaseTarget
	// where it finds the lease.
	recordTarget = "/.slipway/exit"
	leaseTarget  = "/.slipway/lease"
	// envTarget is where pid 1 finds the secret variables.
	envTarget = "/.slipway/env"
	// initThreads is added to a step's process limit, so that the init does not use up the step's share.
	initThreads = stepinit.Threads
)

// setCommand sets the container's entry point to argv. If slipway-init can be used, it wraps argv
// in that and adds the init's mounts.
func (r *Runtime) setCommand(s runtime.Spec, argv []string, cfg *container.Config, host *container.HostConfig) {
	if r.initPath() == "" || isInitSystem(argv) {
		cfg.Entrypoint, cfg.Cmd = argv[:1], argv[1:]
		if isInitSystem(argv) {
			host.Init = new(bool) // disable the engine's init too
		}
		return
	}
	p := stepinit.Pid1{Record: recordTarget, Argv: argv}
	if canSpool(recordDir(s)) {
		p.Log = recordTarget
	}
	bind := func(source, target string, readOnly bool) {
		host.Mounts = append(host.Mounts, mount.Mount{Type: mount.TypeBind, Source: source, Target: target, ReadOnly: readOnly})
	}
	bind(r.initPath(), initTarget, true)
	bind(recordDir(s), recordTarget, false)
	if s.Lease != "" {
		p.Lease = leaseTarget
		bind(s.Lease, leaseTarget, true)
	}
	if s.EnvFile != "" {
		p.EnvFile = envTarget
		bind(s.EnvFile, envTarget, true)
	}
	cfg.Entrypoint, cfg.Cmd = append([]string{initTarget}, p.Args()...), nil
	// The engine may be configured to add its own init.
	host.Init = new(bool)
	if host.PidsLimit != nil {
		limit := *host.PidsLimit + initThreads
		host.PidsLimit = &limit
	}
}

// secretEnv gives the secret variables to the engine, which stores them on its disk, if the
// container has no init to read them from their file.
func secretEnv(file string, cfg *container.Config) (err error) {
	if len(cfg.Entrypoint) == 0 || cfg.Entrypoint[0] != initTarget {
		cfg.Env, err = stepinit.AddEnv(cfg.Env, file)
	}
	return err
}

// checkWithoutInit refuses a debug run or an after script in a container without our init, which alone can run them.
func checkWithoutInit(cfg *container.Config, why string) error {
	hasInit := len(cfg.Entrypoint) > 0 && cfg.Entrypoint[0] == initTarget
	hasAfter := slices.ContainsFunc(cfg.Env, func(variable string) bool { return strings.HasPrefix(variable, stepinit.AfterEnv+"=") })
	if hasAfter && !hasInit {
		return ci.Errorf(ci.Invalid, "after needs slipway-init, which this container cannot have: %s", why)
	}
	shells, _ := stepshell.TakeConfig(cfg.Env)
	if !shells.Debug || hasInit {
		return nil
	}
	return ci.Errorf(ci.Invalid, "a debug run needs slipway-init, which this container cannot have: %s", why)
}

func recordDir(s runtime.Spec) string { return filepath.Join(s.Dir, "runtime", "exit") }

// createRecordDir creates the directory for the log and the exit record. It is world-writable
// because the init runs as the image's user.
func createRecordDir(s runtime.Spec) error {
	if err := os.MkdirAll(recordDir(s), 0o755); err != nil {
		return err
	}
	if err := os.Chmod(recordDir(s), 0o777|os.ModeSticky); err != nil {
		return err
	}
	return stepinit.MakeLog(recordDir(s))
}

// initPath returns the init's host path, or "" if there is none or the engine cannot run it.
func (r *Runtime) initPath() string {
	if r.initFailure.Load() != nil {
		return ""
	}
	return r.cfg.Init
}

// isInitSystem reports whether argv starts an init system, such as s6-overlay or systemd, which
// must be pid 1.
func isInitSystem(argv []string) bool {
	inits := []string{"/init", "/sbin/init", "/usr/sbin/init", "/lib/systemd/systemd", "/usr/lib/systemd/systemd"}
	return len(argv) > 0 && slices.Contains(inits, argv[0])
}

// noInitReasonFor explains why a container with this entry point runs without slipway-init.
func (r *Runtime) noInitReasonFor(entrypoint []string) string {
	if isInitSystem(entrypoint) {
		return entrypoint[0] + " must be the first process itself"
	}
	return r.noInitReason()
}

// noInitReason explains why no container of this agent can use slipway-init.
func (r *Runtime) noInitReason() string {
	if bad := r.initFailure.Load(); bad != nil {
		return *bad
	}
	return cmp.Or(r.cfg.InitProblem, "this agent has none")
}

// warnNoInit writes to the step's log that it runs without an init, and why.
func (r *Runtime) warnNoInit(s runtime.Spec, why string) {
	if s.Say == nil {
		return
	}
	text := "this container runs without slipway-init (" + why + "): signals reach only its first process, and there is no exit record"
	if s.Lease != "" {
		text += "; only the agent enforces on_disconnect: stop, so the step keeps running if the agent hangs"
	}
	if s.EnvFile != "" {
		text += "; the Docker engine stores its secret variables until the container is removed"
	}
	s.Say(text)
}

// isInitInvisible reports whether err means that the engine cannot see the init's file, because the
// engine is remote or runs in a container.
func (r *Runtime) isInitInvisible(err error) bool {
	return err != nil && r.initPath() != "" && strings.Contains(err.Error(), "bind source path does not exist") && strings.Contains(err.Error(), r.cfg.Init)
}

// disableInit makes all later containers run without the init.
func (r *Runtime) disableInit(why string) {
	if r.initFailure.CompareAndSwap(nil, &why) {
		r.cfg.Log.Warn("the engine cannot run slipway-init; steps run without it", "why", why)
	}
}

// wrappedCommand returns the command that slipway-init runs in a container, or nil if the container
// has no such init.
func wrappedCommand(c container.InspectResponse) []string {
	i := slices.Index(c.Args, "--")
	if c.ContainerJSONBase == nil || c.Path != initTarget || i < 0 {
		return nil
	}
	return c.Args[i+1:]
}

// initUnusable reports whether the engine failed to execute the init, for example on a noexec mount
// or another architecture.
func initUnusable(c container.InspectResponse) bool {
	return unstartable(c) && len(wrappedCommand(c)) > 0 && strings.Contains(c.State.Error, initTarget)
}

// deniedToUser reports whether a start failed because the image's non-root user cannot access the
// init, as when the image's root directory excludes that user. Other images are not affected.
func deniedToUser(user, why string) bool {
	uid, _, numeric := parseUser(user)
	return (uid != 0 || !numeric) && strings.Contains(why, "permission denied")
}

// recreateWithoutInit replaces a container whose init cannot be executed with one that runs the
// command directly, and starts it.
func (r *Runtime) recreateWithoutInit(ctx context.Context, h runtime.Handle, c container.InspectResponse) error {
	if h.Record != "" && !stepinit.ClaimStart(h.Record) {
		return ci.Errorf(ci.Conflict, "cannot start attempt %s: it was abandoned", h.Attempt)
	}
	if !deniedToUser(c.Config.User, c.State.Error) {
		r.disableInit(c.State.Error)
	}
	if spec := r.stateOf(h.Attempt).spec.Load(); spec != nil {
		r.warnNoInit(*spec, c.State.Error)
	}
	if forwardsPorts(h) {
		return errPortsNeedInit
	}
	argv := wrappedCommand(c)
	cfg, host := *c.Config, *c.HostConfig
	cfg.Entrypoint, cfg.Cmd = argv[:1], argv[1:]
	if err := checkWithoutInit(&cfg, c.State.Error); err != nil {
		return err
	}
	if m := findMount(c.Mounts, envTarget); m != nil {
		if err := secretEnv(m.Source, &cfg); err != nil {
			return infra(err, "start attempt %s without an init", h.Attempt)
		}
	}
	host.Init = nil
	if host.NetworkMode.IsContainer() {
		cfg.Hostname, cfg.Domainname = "", "" // inherited from the sandbox; the engine rejects explicit values
	}
	host.Mounts = slices.DeleteFunc(slices.Clone(host.Mounts), func(m mount.Mount) bool {
		return slices.Contains([]string{initTarget, recordTarget, leaseTarget, envTarget}, visiblePath(m.Target))
	})
	if err := r.api().ContainerRemove(ctx, c.ID, container.RemoveOptions{Force: true, RemoveVolumes: true}); err != nil {
		return infra(err, "replace the container of attempt %s by one without an init", h.Attempt)
	}
	if err := r.createReplacement(ctx, h.Attempt, &cfg, &host); err != nil {
		return infra(err, "create the container of attempt %s without an init", h.Attempt)
	}
	r.stateOf(h.Attempt).logSource.Store(int32(sourceEngine))
	return r.api().ContainerStart(ctx, containerName(h.Attempt), container.StartOptions{})
}

// readExitRecord returns an attempt's exit record, or nil if it is missing or unreadable. The step
// can forge the record, so the engine's exit code normally takes precedence; see classifyExit and
// awaitSuccess.
func (r *Runtime) readExitRecord(h runtime.Handle) *stepinit.Exit {
	if h.Record == "" {
		return nil
	}
	e, ok, err := stepinit.ReadExit(h.Record)
	if err != nil {
		r.cfg.Log.Warn("an exit record cannot be read", "attempt", h.Attempt, "err", err)
	}
	if !ok || err != nil {
		return nil
	}
	return &e
}

// exitedByItself reports whether the record shows an exit without a stop request or an expired lease.
func exitedByItself(rec *stepinit.Exit) bool { return rec != nil && !rec.Stopped && !rec.Fenced }

// exitOfRemoved returns the outcome of an attempt whose container no longer exists. If the record
// shows that the command ended before the removal, its result stands.
func (r *Runtime) exitOfRemoved(h runtime.Handle) runtime.Exit {
	rec := r.readExitRecord(h)
	switch {
	case rec != nil && rec.Fenced:
		return runtime.Exit{Code: rec.Code, Reason: ci.ReasonSelfFenced, At: rec.At, Message: runtime.FencedText}
	case exitedByItself(rec):
		return runtime.Exit{Code: rec.Code, At: rec.At, Message: "the step's container was removed after the step had ended; its last output may be missing from its log"}
	}
	return runtime.Exit{Code: -1, Reason: ci.ReasonInfra, At: time.Now(), Message: "the step's container was removed while it ran"}
}

// preferRecord replaces e with the recorded result if the command had already exited by itself when
// its container was killed.
func preferRecord(e runtime.Exit, rec *stepinit.Exit) runtime.Exit {
	if !exitedByItself(rec) {
		return e
	}
	out := runtime.Exit{Code: rec.Code, At: rec.At}
	if rec.OOM {
		out = oom(out)
	}
	return out
}

// initKilled reports whether the init was killed from outside. The init outlives its command to
// write the record, so a missing record points to that. Code 137 is SIGKILL. The Go runtime exits
// with 2 on a signal that arrives before its handler is installed.
func initKilled(c container.InspectResponse, code int, h runtime.Handle, rec *stepinit.Exit) bool {
	return (code == 2 || code == 137 || code == exitUnobserved) && rec == nil && h.Record != "" && len(wrappedCommand(c)) > 0
}

// checkInitPlatform disables the init and reports an infrastructure failure if the init was built
// for another architecture. Some engines report that only after a successful start.
func (r *Runtime) checkInitPlatform(ctx context.Context, e runtime.Exit, c container.InspectResponse) (runtime.Exit, error) {
	last, err := r.lastStderrLine(ctx, c.ID)
	if err != nil && (isUnavailable(ctx, err) || ctx.Err() != nil) {
		return e, err
	}
	if strings.Contains(last, "exec format error") {
		r.disableInit(last)
		e.Reason, e.Message = ci.ReasonInfra, "the engine's host cannot execute slipway-init; the next attempt runs without it"
	}
	return e, nil
}
