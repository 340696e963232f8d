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
	// ExecVerb is the first argument of an init that is pid 1 of a container; the
	// second is `--`, and the command follows.
	ExecVerb = "exec"
	// HeldVerb is what such an init becomes by Hide; the second argument is the
	// descriptor of a file that holds the command.
	HeldVerb = "held"
	// Unstarted begins the line on the standard error of such an init whose
	// command could not be started.
	Unstarted = "slipway-init: cannot start "
	// ExecUnusable is the exit code of an init that is given no command: what does
	// not answer so cannot be pid 1.
	ExecUnusable = 126
)

// Pid1 is the command line of an init in a container.
type Pid1 struct {
	Record string // folder for the exit record, writable for any user; empty keeps none
	Log    string // folder for the spool of the output (MakeLog); empty leaves the output to the engine
	Lease  string // folder that holds the lease; empty is no lease
	// EnvFile holds secret variables (WriteEnv), which the engine must not store; may be empty.
	EnvFile string
	Argv    []string
}

// Args are the arguments of slipway-init for it.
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

// KeepsLog tells whether a command line that Args gave makes the init keep the output.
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

// parsePid1 reads what Args gives, behind the verb.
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

// Exec runs the command of args, which are those of Pid1 behind the verb, as the
// only child of a container's pid 1, which it is, and returns the exit code: the
// child's, 128 + signal when a signal ended it, 127 or 126 when it cannot be
// started. What the child leaves behind is killed, by the kernel at the latest.
//
// The kernel keeps from a pid 1 every signal that it has no handler for, even its
// own SIGSEGV, and makes it the parent of all orphans; no shell expects either.
func Exec(args []string) int {
	// Threads count against the step's limit of processes.
	runtime.GOMAXPROCS(1)
	takeName()
	k := &keeper{self: os.Getpid(), sigs: make(chan os.Signal, 64)}
	signal.Notify(k.sigs, catchable()...)
	takeThreads()
	p, err := parsePid1(args)
	if err != nil {
		k.say(err)
		return ExecUnusable
	}
	if p.Record != "" && !ClaimStart(p.Record) {
		k.say(errors.New("the agent has given up this step"))
		return ExecUnusable
	}
	if p.Record != "" {
		k.say(reserveExit(p.Record, 0o644))
	}
	e := k.exec(p)
	if e.Error != "" {
		fmt.Fprintln(os.Stderr, "slipway-init:", e.Error)
	}
	if p.Record != "" {
		// The engine has the exit code too; it knows nothing of the rest.
		k.say(writeExit(p.Record, e, 0o644))
	}
	return e.Code
}

func (k *keeper) exec(p Pid1) Exit {
	if k.self != 1 {
		// Under an init of the engine's, or by hand.
		k.say(unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0))
	}
	dir, err := os.Getwd()
	if err != nil {
		dir = "." // only relative folders in PATH need it
	}
	spec := Spec{Argv: p.Argv, Dir: dir}
	if spec.Env, err = AddEnv(os.Environ(), p.EnvFile); err != nil {
		return startFailure(spec, err)
	}
	spec.Env = withTools(k.after.take(spec.Env))
	var warnings string
	spec.Env, warnings = withToolCaches(spec)
	if p.Lease != "" {
		if err := k.guard(p.Lease); err != nil {
			return startFailure(spec, err)
		}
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
	k.tend()
	k.runAfter(os.Stdout, os.Stderr, k.tend)
	k.finish()
	return k.exit(spec)
}

// execLogged keeps the command's output, of which the engine then sees nothing.
func (k *keeper) execLogged(p Pid1, path string, attr *syscall.ProcAttr, spec Spec, warnings string) Exit {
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
		k.say(log.close())
		return startFailure(spec, err)
	}
	out.keep(log)
	fmt.Fprintln(os.Stderr, elsewhere())
	k.tend()
	k.runAfter(out.write[0], out.write[1], k.tend)
	k.say(out.given())
	k.finish()
	out.drain()
	e := k.exit(spec)
	k.say(log.close())
	e.Lost, e.Untold, e.Log = log.total, log.lost, log.off
	return e
}

// elsewhere is for who looks into the engine's log.
func elsewhere() string {
	return fmt.Sprintf("slipway-init: the output of this step is not here; `slipway logs %s/%s` shows it", os.Getenv("SLIPWAY_RUN_ID"), os.Getenv("SLIPWAY_STEP"))
}

// ownCgroups are where a container sees the control group that it is in.
var ownCgroups = []string{"/sys/fs/cgroup/memory", "/sys/fs/cgroup"}

// tend returns once the step is over, or has to be. Who stops a container kills it after
// the grace.
func (k *keeper) tend() {
	timer := time.NewTimer(time.Hour)
	timer.Stop()
	defer timer.Stop()
	for {
		if k.reap(); k.over() {
			return
		}
		select {
		case got := <-k.sigs:
			if sig, ok := got.(syscall.Signal); ok && sig != unix.SIGCHLD {
				k.stopped = k.stopped || ends(sig)
				if k.after.admits(sig) {
					k.forward(sig)
				}
			}
		case grace := <-k.fence:
			k.fenced = true
			k.forward(unix.SIGTERM)
			k.killIn(grace, timer)
		case <-k.after.overdue:
			k.killCommand()
		case <-k.asks.again:
			k.say(k.asks.round(k.self))
		case <-timer.C:
			return
		}
	}
}

// finish kills what is left and collects it, so that the record counts it too. What
// does not go in time the kernel takes, with this process.
func (k *keeper) finish() {
	end := time.NewTimer(finishGrace)
	defer end.Stop()
	defer func() {
		if k.ended.IsZero() { // it hangs in the kernel; the signal is on its way
			k.status, k.ended = syscall.WaitStatus(unix.SIGKILL), time.Now()
		}
	}()
	for k.reap(); !k.alone; k.reap() {
		if k.self == 1 {
			_ = unix.Kill(-1, unix.SIGKILL)
		} else {
			k.say(killTree(k.self))
		}
		select {
		case <-k.sigs:
		case <-time.After(10 * pause): // somebody may have forked meanwhile
		case <-end.C:
			return
		}
	}
}

// finishGrace is how long what was killed may take to go.
const finishGrace = 2 * time.Second

// Hide starts this program once more, with its arguments in a file: who looks for the
// command by its words (ps, pkill -f) finds it once, and does not hit pid 1. It
// returns only when that cannot be done, which matters little.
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

// Held returns what Hide put away.
func Held(descriptor string) ([]string, error) {
	fd, err := strconv.Atoi(descriptor)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), "command")
	b, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<30))
	return strings.Split(string(b), "\x00"), errors.Join(err, f.Close())
}

// forward hands a signal on: one that asks for the end to all that runs, others to the
// command.
func (k *keeper) forward(sig syscall.Signal) {
	if ends(sig) {
		k.ask(sig)
		return
	}
	_ = unix.Kill(k.main, sig)
}

// ends tells the signals that ask for the end.
func ends(sig syscall.Signal) bool {
	return sig == unix.SIGTERM || sig == unix.SIGINT || sig == unix.SIGHUP || sig == unix.SIGQUIT
}

// catchable lists the signals that can be handed on. SIGURG cannot: Go's runtime
// sends it to itself all the time.
func catchable() []os.Signal {
	var all []os.Signal
	for sig := unix.Signal(1); sig <= 64; sig++ {
		if sig != unix.SIGKILL && sig != unix.SIGSTOP && sig != unix.SIGURG {
			all = append(all, sig)
		}
	}
	return all
}
