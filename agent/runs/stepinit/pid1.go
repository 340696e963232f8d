package stepinit

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// ExecVerb is the subcommand for pid 1 of a container. Options, `--` and the command follow;
	// see Pid1.Args.
	ExecVerb = "exec"
	// HeldVerb is the subcommand that Hide re-executes the init with. The second argument is the
	// descriptor of a file that holds the original arguments.
	HeldVerb = "held"
	// Unstarted is the prefix of the init's stderr line if it cannot start the command.
	Unstarted = "slipway-init: cannot start "
	// ExecUnusable is the exit code of ExecVerb without a command, or after PreventStart. A binary
	// that responds differently cannot serve as pid 1.
	ExecUnusable = 126
)

// Pid1 is the command line of an init in a container.
type Pid1 struct {
	Record string // world-writable directory for the exit record; empty writes none
	Log    string // directory of the spool (MakeLog); empty leaves the output to the engine
	Lease  string // directory of the lease; empty means no lease
	// EnvFile holds secret variables (WriteEnv), which the engine must not store; may be empty.
	EnvFile string
	Argv    []string
}

// Args returns the arguments of slipway-init for p.
func (p Pid1) Args() []string {
	args := []string{ExecVerb}
	if p.Record != "" {
		args = append(args, "--record="+p.Record)
	}
	if p.Log != "" {
		args = append(args, logOption+p.Log)
	}
	if p.Lease != "" {
		args = append(args, "--lease="+p.Lease)
	}
	if p.EnvFile != "" {
		args = append(args, "--env="+p.EnvFile)
	}
	return append(append(args, "--"), p.Argv...)
}

const logOption = "--log="

// KeepsLog reports whether arguments from Args make the init write the output to a spool.
func KeepsLog(args []string) bool {
	for _, arg := range args {
		if arg == "--" {
			break
		}
		if strings.HasPrefix(arg, logOption) {
			return true
		}
	}
	return false
}

// parsePid1 parses the result of Args, without the subcommand.
func parsePid1(args []string) (p Pid1, err error) {
	for i, arg := range args {
		key, value, _ := strings.Cut(arg, "=")
		switch {
		case arg == "--":
			p.Argv = args[i+1:]
			return p, nil
		case key == "--record":
			p.Record = value
		case key+"=" == logOption:
			p.Log = value
		case key == "--lease":
			p.Lease = value
		case key == "--env":
			p.EnvFile = value
		default:
			return p, fmt.Errorf("cannot use the argument %q: there are --record=DIR, --log=DIR, --lease=DIR and --env=FILE", arg)
		}
	}
	return p, errors.New("cannot find the command: it must follow `--`")
}

// Exec runs a command as the child of a container's pid 1. args are those of Pid1.Args without the
// subcommand. It returns the child's exit code, 128 + the signal that killed it, or 127 or 126 if
// it cannot be started. Leftover processes are killed, by the kernel at the latest.
//
// The command is not pid 1 itself because the kernel drops signals that pid 1 does not handle, even
// a SIGSEGV that it sends to itself, and reparents all orphans to it. Shells expect neither.
func Exec(args []string) int {
	// Threads count against the step's limit of processes.
	runtime.GOMAXPROCS(1)
	setProcessName()
	k := &runner{self: os.Getpid(), sigs: make(chan os.Signal, 64)}
	signal.Notify(k.sigs, catchable()...)
	reserveThreads()
	p, err := parsePid1(args)
	if err != nil {
		k.logError(err)
		return ExecUnusable
	}
	if p.Record != "" && !ClaimStart(p.Record) {
		k.logError(errors.New("the agent has given up this step"))
		return ExecUnusable
	}
	if p.Record != "" {
		k.logError(reserveExit(p.Record, 0o644))
	}
	e := k.exec(p)
	if e.Error != "" {
		fmt.Fprintln(os.Stderr, "slipway-init:", e.Error)
	}
	if p.Record != "" {
		// The engine knows the exit code, but not the record's other fields.
		k.logError(writeExit(p.Record, e, 0o644))
	}
	return e.Code
}

func (k *runner) exec(p Pid1) Exit {
	if k.self != 1 {
		// The init was started by the engine's own init, or manually.
		k.logError(unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0))
	}
	dir, err := os.Getwd()
	if err != nil {
		dir = "." // needed only for relative entries in PATH
	}
	spec := Spec{Argv: p.Argv, Dir: dir}
	if spec.Env, err = AddEnv(os.Environ(), p.EnvFile); err != nil {
		return startFailure(spec, err)
	}
	spec.Env = withTools(k.after.take(spec.Env))
	var warnings string
	spec.Env, warnings = withToolCaches(spec)
	if p.Lease != "" {
		if err := k.watchLease(p.Lease); err != nil {
			return startFailure(spec, err)
		}
	}
	if p.Record != "" {
		err = forwardPorts(p.Record)
	}
	if err != nil {
		return startFailure(spec, err)
	}
	path, spec, err := k.prepareCommand(spec)
	if err != nil {
		return startFailure(spec, err)
	}
	k.after.spec = spec
	spec.Cgroups = ownCgroups // only for the exit record: children are already in them
	attr := &syscall.ProcAttr{
		Env: spec.Env, Files: []uintptr{0, 1, 2},
		// Leader of a session and a group, as it would be as pid 1.
		Sys: &syscall.SysProcAttr{Setsid: true},
	}
	if p.Log != "" {
		return k.execLogged(p, path, attr, spec, warnings)
	}
	fmt.Fprint(os.Stderr, warnings)
	if k.main, err = syscall.ForkExec(path, spec.Argv, attr); err != nil {
		return startFailure(spec, err)
	}
	k.superviseContainer()
	k.runAfter(os.Stdout, os.Stderr, k.superviseContainer)
	k.killAndReap()
	return k.exitRecord(spec)
}

// execLogged runs the command with its output going to the spool instead of the engine.
func (k *runner) execLogged(p Pid1, path string, attr *syscall.ProcAttr, spec Spec, warnings string) Exit {
	log, err := newSpool(p.Log)
	if err != nil {
		return startFailure(spec, err)
	}
	out, err := newOutputs()
	if err != nil {
		return startFailure(spec, err)
	}
	fmt.Fprint(out.write[1], warnings)
	attr.Files[1], attr.Files[2] = out.write[0].Fd(), out.write[1].Fd()
	k.main, err = syscall.ForkExec(path, spec.Argv, attr)
	if err != nil {
		k.logError(log.close())
		return startFailure(spec, err)
	}
	out.startPumps(log)
	fmt.Fprintln(os.Stderr, logLocationHint())
	k.superviseContainer()
	k.runAfter(out.write[0], out.write[1], k.superviseContainer)
	k.logError(out.closeWriters())
	k.killAndReap()
	out.drain()
	e := k.exitRecord(spec)
	k.logError(log.close())
	e.Lost, e.Untold, e.Log = log.total, log.lost, log.off
	return e
}

// logLocationHint returns the line that points readers of `docker logs` to the step's output.
func logLocationHint() string {
	return fmt.Sprintf("slipway-init: the output of this step is not here; `slipway logs %s/%s` shows it", os.Getenv("SLIPWAY_RUN_ID"), os.Getenv("SLIPWAY_STEP"))
}

// ownCgroups are where a container sees the control group that it is in.
var ownCgroups = []string{"/sys/fs/cgroup/memory", "/sys/fs/cgroup"}

// superviseContainer forwards signals until the step has finished, or the grace period of an
// expired lease has passed. A stop signal sets no timer, because its sender kills the container
// after the grace period.
func (k *runner) superviseContainer() {
	timer := time.NewTimer(time.Hour)
	timer.Stop()
	defer timer.Stop()
	for {
		if k.reap(); k.finished() {
			return
		}
		select {
		case got := <-k.sigs:
			if sig, ok := got.(syscall.Signal); ok && sig != unix.SIGCHLD {
				k.stopped = k.stopped || isStopSignal(sig)
				if k.after.shouldForward(sig) {
					k.forward(sig)
				}
			}
		case grace := <-k.fence:
			k.fenced = true
			k.forward(unix.SIGTERM)
			k.killIn(grace, timer)
		case <-k.after.overdue:
			k.killCommand()
		case <-k.termination.nextScan:
			k.logError(k.termination.scan(k.self))
		case <-timer.C:
			return
		}
	}
}

// killAndReap kills and reaps the remaining processes, so that the record includes their usage. Any
// that outlast reapTimeout are left to the kernel when pid 1 exits.
func (k *runner) killAndReap() {
	end := time.NewTimer(reapTimeout)
	defer end.Stop()
	defer func() {
		if k.ended.IsZero() { // the command is stuck in the kernel with SIGKILL pending
			k.status, k.ended = syscall.WaitStatus(unix.SIGKILL), time.Now()
		}
	}()
	for k.reap(); !k.childless; k.reap() {
		if k.self == 1 {
			_ = unix.Kill(-1, unix.SIGKILL)
		} else {
			k.logError(killTree(k.self))
		}
		select {
		case <-k.sigs:
		case <-time.After(10 * pollInterval): // a process may have forked since the kill
		case <-end.C:
			return
		}
	}
}

// reapTimeout limits the wait for killed processes.
const reapTimeout = 2 * time.Second

// Hide re-executes the init with its arguments in a memory file, so that ps and `pkill -f` match
// the step's command but not pid 1. It returns only on failure, which the caller can ignore.
func Hide(argv []string) {
	fd, err := unix.MemfdCreate("command", 0)
	if err != nil {
		return
	}
	f := os.NewFile(uintptr(fd), "command")
	if _, err := f.WriteString(strings.Join(argv, "\x00")); err == nil {
		_ = syscall.Exec("/proc/self/exe", []string{os.Args[0], HeldVerb, strconv.Itoa(fd)}, os.Environ())
	}
	_ = f.Close()
}

// Held returns the arguments that Hide stored in a descriptor.
func Held(descriptor string) ([]string, error) {
	fd, err := strconv.Atoi(descriptor)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), "command")
	b, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<30))
	return strings.Split(string(b), "\x00"), errors.Join(err, f.Close())
}

// forward sends a stop signal to the process tree, and any other signal only to the command.
func (k *runner) forward(sig syscall.Signal) {
	if isStopSignal(sig) {
		k.terminate(sig)
		return
	}
	_ = unix.Kill(k.main, sig)
}

// isStopSignal reports whether sig requests termination.
func isStopSignal(sig syscall.Signal) bool {
	return sig == unix.SIGTERM || sig == unix.SIGINT || sig == unix.SIGHUP || sig == unix.SIGQUIT
}

// catchable lists the signals that can be forwarded. It omits SIGURG, which the Go runtime uses for
// preemption.
func catchable() []os.Signal {
	var all []os.Signal
	for sig := unix.Signal(1); sig <= 64; sig++ {
		if sig != unix.SIGKILL && sig != unix.SIGSTOP && sig != unix.SIGURG {
			all = append(all, sig)
		}
	}
	return all
}
