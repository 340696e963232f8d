// Package process runs steps as host processes, without isolation: a step has the file access of
// the agent's user. Each step is the child of an init (package stepinit) that outlives the agent,
// so a restarted agent recovers its steps with their output and exit codes.
//
// A step's environment is Spec.Env, plus defaults for unset variables: the agent's PATH, HOME and
// CA certificate variables, so that installed tools and their caches work, and a TMPDIR that is
// deleted with the attempt.
//
// Memory, CPU and process limits are enforced only if the agent can create cgroups. Info reports
// which are.
package process

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/slipway-ci/slipway/agent/base/rmtree"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

// Name identifies this runtime in a runtime.Handle.
const Name = "process"

// Files in an attempt's directory, in addition to those of package stepinit.
const (
	specFile   = "step.json" // the runtime.Spec; written only if the step has symlinks, aliases or limits
	scriptFile = "script"
	tmpDir     = "tmp"
)

// Config configures a Runtime.
type Config struct {
	// Root holds one directory per attempt. It must not be shared with another agent.
	Root string
	// Init is the command line of an init; default stepinit.Find().
	Init []string
	// InitLog is the file for the inits' own errors. The default is init.log in Root.
	InitLog string
	// Cgroup is the parent directory for v2 cgroups, or "-" to disable cgroups. The default is the
	// parent of the agent's own cgroup.
	Cgroup string
	Log    *slog.Logger // default: nothing is logged
}

// Runtime runs steps as processes. It is a runtime.Runtime.
type Runtime struct {
	cfg     Config
	groups  groups
	watches stepinit.Watches
	inits   inits
}

var (
	_ runtime.Runtime = (*Runtime)(nil)
	_ runtime.Runtime = (*Runtime)(nil)
)

// New returns a Runtime and creates its root directory.
func New(cfg Config) (*Runtime, error) {
	if cfg.Root == "" {
		return nil, ci.Errorf(ci.Invalid, "cannot run processes: no directory is configured for them")
	}
	root, err := filepath.Abs(cfg.Root)
	if err == nil {
		err = os.MkdirAll(root, 0o755)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot create the directory of process steps: %w", err)
	}
	cfg.Root = root
	if err := removeTrash(root); err != nil {
		return nil, err
	}
	if len(cfg.Init) == 0 {
		cfg.Init = findInit()
	}
	if cfg.InitLog == "" {
		cfg.InitLog = filepath.Join(root, "init.log")
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	return &Runtime{
		cfg: cfg, groups: findGroups(cfg.Cgroup),
		inits: inits{argv: cfg.Init, logPath: cfg.InitLog, log: cfg.Log, byAttempt: map[ci.AttemptID][]*stepinit.Init{}},
	}, nil
}

// Sweep deletes the remains of failed removals.
func (r *Runtime) Sweep(context.Context) error {
	return removeTrash(r.cfg.Root)
}

// removeTrash deletes partly removed directories, and the spare directories of older agents.
func removeTrash(root string) error {
	entries, err := os.ReadDir(root)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), trashPrefix) || strings.HasPrefix(e.Name(), ".spare-") {
			err = errors.Join(err, rmtree.RemoveAll(filepath.Join(root, e.Name())))
		}
	}
	if err != nil {
		return fmt.Errorf("cannot clean up the directory of process steps: %w", err)
	}
	return nil
}

// Info describes the runtime's capabilities on this host.
type Info struct {
	Init   []string // command line of the inits
	Limits []string // which of cpu, memory and pids are enforced
	Reason string   // why the others are not
}

// Info returns the runtime's capabilities on this host.
func (r *Runtime) Info() Info {
	return Info{Init: r.cfg.Init, Limits: r.groups.limits(), Reason: r.groups.reason}
}

// Prepare creates the attempt's directory, script and spec. It starts no process.
func (r *Runtime) Prepare(_ context.Context, s runtime.Spec) (runtime.Handle, error) {
	if s.Attempt == "" || strings.ContainsAny(string(s.Attempt), "/.") {
		return runtime.Handle{}, ci.Errorf(ci.Invalid, "cannot prepare an attempt with the id %q", s.Attempt)
	}
	h := runtime.Handle{Attempt: s.Attempt, Runtime: Name, ID: r.dir(s.Attempt)}
	if claimed, err := stepinit.Claimed(h.ID); err != nil || claimed {
		return h, err // already started or stopped; keep its files
	}
	if s.Image != "" {
		return h, problem(ci.ReasonInfra, "cannot run image %s as a process: it needs an agent with Docker", s.Image)
	}
	if s.Network == ci.NetworkNone {
		return h, problem(ci.ReasonInfra, "cannot run a process without a network: it uses its host's network; give the step an image")
	}
	if s.Script == "" && len(s.Command) == 0 {
		return h, problem(ci.ReasonInfra, "cannot run a process without `run` or `command`: only an image has an entry point")
	}
	if err := checkMounts(s); err != nil {
		return h, err
	}
	if err := r.write(h.ID, s); err != nil {
		return h, diskProblem(fmt.Errorf("cannot prepare the process of step %s: %w", s.Step, err))
	}
	return h, nil
}

func (r *Runtime) write(dir string, s runtime.Spec) error {
	if err := os.MkdirAll(filepath.Join(dir, tmpDir), 0o755); err != nil {
		return err
	}
	argv := s.Command
	if s.Script != "" {
		script := filepath.Join(dir, scriptFile)
		if err := os.WriteFile(script, []byte(s.Script), 0o755); err != nil {
			return err
		}
		shell := s.Shell
		if len(shell) == 0 {
			shell = []string{"/bin/sh", "-e"}
		}
		argv = append(shell[:len(shell):len(shell)], script)
	}
	spec := stepinit.Spec{Argv: argv, Env: environment(s.Env, dir), EnvFile: s.EnvFile, Dir: s.WorkDir, Lease: s.Lease}
	if spec.Dir == "" {
		spec.Dir = s.Dir
	}
	if err := stepinit.WriteSpec(dir, spec); err != nil {
		return err
	}
	if len(symlinkMounts(s)) == 0 && len(s.Aliases) == 0 && len(r.groups.wanted(s)) == 0 {
		return nil
	}
	return writeSpec(dir, s)
}

// environment adds defaults for the variables that most programs need.
func environment(env []string, dir string) []string {
	out := env[:len(env):len(env)]
	add := func(key, value string) {
		for _, kv := range out {
			if strings.HasPrefix(kv, key+"=") {
				return
			}
		}
		if value != "" {
			out = append(out, key+"="+value)
		}
	}
	path := os.Getenv("PATH")
	if path == "" {
		path = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	}
	add("PATH", path)
	add("HOME", os.Getenv("HOME"))
	if hostnet.Current().CAFile != "" {
		for _, name := range hostnet.CANames {
			add(name, os.Getenv(name))
		}
	}
	for _, name := range caVariables {
		add(name, os.Getenv(name))
	}
	add("TMPDIR", filepath.Join(dir, tmpDir))
	return out
}

// List finds every attempt that has a directory.
func (r *Runtime) List(context.Context) (map[ci.AttemptID]runtime.Handle, error) {
	entries, err := os.ReadDir(r.cfg.Root)
	if err != nil {
		return nil, fmt.Errorf("cannot list process steps: %w", err)
	}
	out := map[ci.AttemptID]runtime.Handle{}
	for _, e := range entries {
		if e.IsDir() && !strings.HasPrefix(e.Name(), ".") {
			id := ci.AttemptID(e.Name())
			out[id] = runtime.Handle{Attempt: id, Runtime: Name, ID: r.dir(id)}
		}
	}
	return out, nil
}

func (r *Runtime) dir(id ci.AttemptID) string { return filepath.Join(r.cfg.Root, string(id)) }

// dirOf returns a handle's directory. It validates the attempt ID, because handles are read from a
// journal.
func (r *Runtime) dirOf(h runtime.Handle) (string, error) {
	if h.Attempt == "" || strings.ContainsAny(string(h.Attempt), "/.") {
		return "", ci.Errorf(ci.Invalid, "cannot use the handle of attempt %q", h.Attempt)
	}
	return r.dir(h.Attempt), nil
}

func problem(reason ci.Reason, format string, args ...any) error {
	return &runtime.Problem{Reason: reason, Err: ci.Errorf(ci.Invalid, format, args...)}
}

// diskProblem wraps err with the reason for a full disk, or for an infrastructure failure.
func diskProblem(err error) error {
	reason := ci.ReasonInfra
	if isDiskFull(err) {
		reason = ci.ReasonDiskFull
	}
	return &runtime.Problem{Reason: reason, Err: err}
}

func missing(err error) bool { return errors.Is(err, fs.ErrNotExist) }
