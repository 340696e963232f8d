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

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/agent/stepinit"
	"github.com/slipway-ci/slipway/internal/runs/stepshell"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// initTarget is pid 1 of a step.
	initTarget = stepinit.ContainerPath
	// recordTarget is where pid 1 puts the output and its exit record, leaseTarget
	// where it finds the lease.
	recordTarget = "/.slipway/exit"
	leaseTarget  = "/.slipway/lease"
	// envTarget is where pid 1 finds the secret variables.
	envTarget = "/.slipway/env"
	// initThreads are added to a step's limit of processes, which it has for itself.
	initThreads = stepinit.Threads
)

// command sets what the container runs, below our init where there is one.
func (r *Runtime) command(s runtime.Spec, argv []string, cfg *container.Config, host *container.HostConfig) {
	if r.init() == "" || ownInit(argv) {
		cfg.Entrypoint, cfg.Cmd = argv[:1], argv[1:]
		if ownInit(argv) {
			host.Init = new(bool) // nor the engine's
		}
		return
	}
	p := stepinit.Pid1{Record: recordTarget, Argv: argv}
	if canKeep(recordDir(s)) {
		p.Log = recordTarget
	}
	bind := func(source, target string, readOnly bool) {
		host.Mounts = append(host.Mounts, mount.Mount{Type: mount.TypeBind, Source: source, Target: target, ReadOnly: readOnly})
	}
	bind(r.init(), initTarget, true)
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
	// An engine may be configured to add one of its own.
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

// makeRecordDir makes the folder that the image's user writes the output and the record
// into, whoever that is.
func makeRecordDir(s runtime.Spec) error {
	if err := os.MkdirAll(recordDir(s), 0o755); err != nil {
		return err
	}
	if err := os.Chmod(recordDir(s), 0o777|os.ModeSticky); err != nil {
		return err
	}
	return stepinit.MakeLog(recordDir(s))
}

// init is the path of the init, empty once the engine was found unable to run it.
func (r *Runtime) init() string {
	if r.initBad.Load() != nil {
		return ""
	}
	return r.cfg.Init
}

// ownInit tells a command that is an init itself, as s6-overlay's and systemd's are: it
// must be the first process of its container.
func ownInit(argv []string) bool {
	inits := []string{"/init", "/sbin/init", "/usr/sbin/init", "/lib/systemd/systemd", "/usr/lib/systemd/systemd"}
	return len(argv) > 0 && slices.Contains(inits, argv[0])
}

// noInitFor says why a container with this entry point has no init of ours.
func (r *Runtime) noInitFor(entrypoint []string) string {
	if ownInit(entrypoint) {
		return entrypoint[0] + " must be the first process itself"
	}
	return r.noInit()
}

// noInit says why there is no init for anybody.
func (r *Runtime) noInit() string {
	if bad := r.initBad.Load(); bad != nil {
		return *bad
	}
	return cmp.Or(r.cfg.InitProblem, "this agent has none")
}

// without tells the step that it runs without an init, and why.
func (r *Runtime) without(s runtime.Spec, why string) {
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

// invisible tells whether err says that the engine does not see the init's file:
// it is another host's, or in a container of its own.
func (r *Runtime) invisible(err error) bool {
	return err != nil && r.init() != "" && strings.Contains(err.Error(), "bind source path does not exist") && strings.Contains(err.Error(), r.cfg.Init)
}

// giveUpInit makes all containers from here on run without the init.
func (r *Runtime) giveUpInit(why string) {
	if r.initBad.CompareAndSwap(nil, &why) {
		r.cfg.Log.Warn("the engine cannot run slipway-init; steps run without it", "why", why)
	}
}

// below returns the command that a container runs below our init; none where it
// runs without.
func below(c container.InspectResponse) []string {
	i := slices.Index(c.Args, "--")
	if c.ContainerJSONBase == nil || c.Path != initTarget || i < 0 {
		return nil
	}
	return c.Args[i+1:]
}

// initUnusable tells a container of which the engine could not even start our
// init: no execution where it lies, another kind of machine.
func initUnusable(c container.InspectResponse) bool {
	return unstartable(c) && len(below(c)) > 0 && strings.Contains(c.State.Error, initTarget)
}

// shutOut tells an image whose user may not reach the init, by why it did not start: where
// an image keeps him out of its own root folder, others have no such trouble.
func shutOut(user, why string) bool {
	uid, _, numeric := parseUser(user)
	return (uid != 0 || !numeric) && strings.Contains(why, "permission denied")
}

// bare replaces a container whose init the engine cannot start by one without.
func (r *Runtime) bare(ctx context.Context, h runtime.Handle, c container.InspectResponse) error {
	if h.Record != "" && !stepinit.ClaimStart(h.Record) {
		return ci.Errorf(ci.Conflict, "cannot start attempt %s: it was given up", h.Attempt)
	}
	if !shutOut(c.Config.User, c.State.Error) {
		r.giveUpInit(c.State.Error)
	}
	if say := r.memo(h.Attempt).spec.Load(); say != nil {
		r.without(*say, c.State.Error)
	}
	argv := below(c)
	cfg, host := *c.Config, *c.HostConfig
	cfg.Entrypoint, cfg.Cmd = argv[:1], argv[1:]
	if err := checkWithoutInit(&cfg, c.State.Error); err != nil {
		return err
	}
	if m := mounted(c.Mounts, envTarget); m != nil {
		if err := secretEnv(m.Source, &cfg); err != nil {
			return infra(err, "start attempt %s without an init", h.Attempt)
		}
	}
	host.Init = nil
	if host.NetworkMode.IsContainer() {
		cfg.Hostname, cfg.Domainname = "", "" // the sandbox's, which must not be said
	}
	host.Mounts = slices.DeleteFunc(slices.Clone(host.Mounts), func(m mount.Mount) bool {
		return m.Target == initTarget || m.Target == recordTarget || m.Target == leaseTarget || m.Target == envTarget
	})
	if err := r.api().ContainerRemove(ctx, c.ID, container.RemoveOptions{Force: true, RemoveVolumes: true}); err != nil {
		return infra(err, "replace the container of attempt %s by one without an init", h.Attempt)
	}
	if _, err := r.create(ctx, h.Attempt, &cfg, &host); err != nil {
		return infra(err, "create the container of attempt %s without an init", h.Attempt)
	}
	r.memo(h.Attempt).keeper.Store(int32(keeperEngine))
	return r.api().ContainerStart(ctx, name(h.Attempt), container.StartOptions{})
}

// record reads the exit record of an attempt; nil where there is none. It is the
// step's own word, since the step can write the folder: it counts only where the
// engine has none that is true.
func (r *Runtime) record(h runtime.Handle) *stepinit.Exit {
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

// natural tells a record of a command that ended before anybody asked it to.
func natural(rec *stepinit.Exit) bool { return rec != nil && !rec.Stopped && !rec.Fenced }

// removed is the end of an attempt whose container is gone. Where its init had
// written how the command ended, that is how: what came after was only the
// container's going.
func (r *Runtime) removed(h runtime.Handle) runtime.Exit {
	rec := r.record(h)
	switch {
	case rec != nil && rec.Fenced:
		return runtime.Exit{Code: rec.Code, Reason: ci.ReasonSelfFenced, At: rec.At, Message: runtime.FencedText}
	case natural(rec):
		return runtime.Exit{Code: rec.Code, At: rec.At, Message: "the step's container was removed after the step had ended; its last output may be missing from its log"}
	}
	return runtime.Exit{Code: -1, Reason: ci.ReasonInfra, At: time.Now(), Message: "the step's container was removed while it ran"}
}

// byRecord corrects the end of a container that the engine took along when it
// went, but whose command had ended by then.
func byRecord(e runtime.Exit, rec *stepinit.Exit) runtime.Exit {
	if !natural(rec) {
		return e
	}
	out := runtime.Exit{Code: rec.Code, At: rec.At}
	if rec.OOM {
		out = oom(out)
	}
	return out
}

// initKilled tells an init that was ended from outside, and all with it: whatever
// ends the command, its init lives on to write the record. 137 is SIGKILL; with 2
// Go's runtime ends when a signal comes before there is a handler for it, in the
// first moment of a container.
func initKilled(c container.InspectResponse, code int, h runtime.Handle, rec *stepinit.Exit) bool {
	return (code == 2 || code == 137 || code == unseen) && rec == nil && h.Record != "" && len(below(c)) > 0
}

// foreignInit looks whether a container ended because its init is for another kind
// of machine, which some engines find out only behind the start.
func (r *Runtime) foreignInit(ctx context.Context, e runtime.Exit, c container.InspectResponse) (runtime.Exit, error) {
	last, err := r.lastWords(ctx, c.ID)
	if err != nil && (away(ctx, err) || ctx.Err() != nil) {
		return e, err
	}
	if strings.Contains(last, "exec format error") {
		r.giveUpInit(last)
		e.Reason, e.Message = ci.ReasonInfra, "the engine's host cannot execute slipway-init; the next attempt runs without it"
	}
	return e, nil
}
