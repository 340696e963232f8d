package stepinit

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// AfterEnv is the variable that gives an init its After, in JSON. The step does not inherit it.
	AfterEnv = "SLIPWAY_AFTER"
	// AfterPassed is the content of After.Record once the command and the script have both ended without a failure of their own.
	AfterPassed = "passed"
)

// After is a script that the init starts when the command has ended. It is no part of the
// command's shell, so neither a trap nor exec or SIGKILL can prevent it.
type After struct {
	Argv []string
	// Signal stops the step. The command is killed Grace later, which leaves the script the rest of the agent's grace period.
	Signal int
	Grace  time.Duration
	// Record is a file that the init creates when it starts the script.
	Record string
}

// afterPhase is the state of an After. Its zero value does nothing.
type afterPhase struct {
	After
	spec    Spec             // of the command
	overdue <-chan time.Time // the end of Grace; nil until the step is stopped
	killed  bool             // the command was overdue
	running bool
}

// take reads AfterEnv, and returns the other variables.
func (a *afterPhase) take(env []string) (rest []string) {
	for _, variable := range env {
		value, found := strings.CutPrefix(variable, AfterEnv+"=")
		if found {
			_ = json.Unmarshal([]byte(value), &a.After) // the agent fails a step without its Record
		} else {
			rest = append(rest, variable)
		}
	}
	return rest
}

// shouldForward records a signal, and reports whether the step's processes get it. A stop does not
// interrupt the script.
func (a *afterPhase) shouldForward(sig syscall.Signal) bool {
	stops := isStopSignal(sig) || int(sig) == a.Signal
	if !stops || len(a.Argv) == 0 {
		return true
	}
	if a.overdue == nil && !a.running {
		a.overdue = time.After(a.Grace)
	}
	return !a.running
}

// killCommand ends a command that has used up its grace period.
func (k *runner) killCommand() {
	k.after.killed = true
	if k.self == 1 {
		_ = unix.Kill(-1, unix.SIGKILL)
		return
	}
	k.logError(killTree(k.self))
}

// runAfter runs the script as the main process until wait returns. A failed command keeps its status.
func (k *runner) runAfter(stdout, stderr *os.File, wait func()) {
	a := &k.after
	late := !k.killAt.IsZero() && !time.Now().Before(k.killAt)
	if len(a.Argv) == 0 || k.fenced || late {
		return
	}
	status := k.status
	stopped := a.overdue != nil
	code := k.exitRecord(Spec{}).Code
	if stopped && code == 0 {
		code = 128 + a.Signal
	}
	a.overdue = nil
	a.running = true
	k.termination = termination{}
	k.logError(os.WriteFile(a.Record, nil, 0o644))
	fmt.Fprintf(stdout, "slipway: running after (exit code %d)\n", code)
	err := k.startAfter(code, stdout, stderr)
	if err != nil {
		fmt.Fprintln(stderr, "slipway: cannot start after:", err)
		return
	}
	k.ended = time.Time{}
	k.childless = false
	wait()
	commandFailed := status != 0 && !stopped
	switch {
	case k.ended.IsZero(): // the lease has expired
	case k.status != 0:
		fmt.Fprintf(stderr, "slipway: after failed with exit code %d\n", k.exitRecord(Spec{}).Code)
	case !commandFailed:
		k.logError(os.WriteFile(a.Record, []byte(AfterPassed), 0o644))
	}
	if status != 0 {
		k.status = status
	}
}

func (k *runner) startAfter(code int, stdout, stderr *os.File) error {
	spec := k.after.spec
	spec.Argv = k.after.Argv
	path, err := lookPath(spec)
	if err != nil {
		return err
	}
	_ = os.MkdirAll(spec.Dir, 0o755) // the command may have deleted it; ForkExec reports a failure
	null, err := os.Open(os.DevNull)
	if err != nil {
		return err
	}
	defer null.Close()
	attr := &syscall.ProcAttr{
		Dir: spec.Dir, Env: append([]string{"SLIPWAY_EXIT_CODE=" + strconv.Itoa(code)}, spec.Env...),
		Files: []uintptr{null.Fd(), stdout.Fd(), stderr.Fd()},
		Sys:   &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL},
	}
	leave, err := enterCgroups(spec, attr.Sys)
	if err != nil {
		return err
	}
	k.main, err = syscall.ForkExec(path, spec.Argv, attr)
	return errors.Join(err, leave())
}
