package stepinit

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// Env is the variable that, set to 1, turns a binary that calls MaybeMain into an init.
	Env = "SLIPWAY_INIT"
	// Verb is the subcommand that runs a process step. It takes no arguments.
	Verb = "run"

	// replyFD is the descriptor on which the init reports the start's result to the agent.
	replyFD = 3
	// leftoverGrace is the time between SIGTERM and SIGKILL for processes that outlive the command.
	leftoverGrace = 100 * time.Millisecond
	// otherUserGrace is how long the init waits for leftover processes that it has no permission to signal.
	otherUserGrace = 2 * time.Second
	// drainGrace limits reading from a pipe that a process outside the step holds open.
	drainGrace = 2 * time.Second
	// defaultGrace applies to a SIGTERM without a stop.json.
	defaultGrace = 10 * time.Second
)

// Replies on replyFD.
const (
	replyStarted = "started"
	replyTaken   = "taken" // another init, or a stop, claimed the step
)

// setProcessName renames the process, so that stopping an agent with `pkill slipway` does not stop
// its steps.
func setProcessName() { _ = os.WriteFile("/proc/self/comm", []byte("step-init"), 0) }

// Main is the init of the step whose directory it reads from its standard input. It returns
// the init's own exit code, which says nothing about the step's.
func Main() int {
	// The kernel kills the command when the thread that started it ends.
	runtime.LockOSThread()
	setProcessName()
	RaiseOOMScore(OOMScore)
	reply := os.NewFile(replyFD, "reply")
	unix.CloseOnExec(replyFD)
	closeInheritedFDs()
	sigs := make(chan os.Signal, 64)
	// Caught, not ignored: what is ignored the command would inherit.
	signal.Notify(sigs, unix.SIGCHLD, unix.SIGTERM, unix.SIGINT, unix.SIGHUP)
	reserveThreads()
	self, err := ownIdentity()
	if err == nil {
		err = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
	}
	if err == nil {
		dir := make([]byte, unix.PathMax)
		n, readErr := os.Stdin.Read(dir) // the agent sends it in one write
		if readErr != nil || stopPending(sigs) {
			return 0
		}
		err = run(string(dir[:n]), self, sigs, reply)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "slipway-init:", err)
		_, _ = io.WriteString(reply, "error: "+err.Error()) // the agent may have exited
		return 1
	}
	return 0
}

// stopPending reports whether SIGTERM or SIGINT has arrived.
func stopPending(sigs <-chan os.Signal) bool {
	for {
		select {
		case sig := <-sigs:
			if sig == unix.SIGTERM || sig == unix.SIGINT {
				return true
			}
		default:
			return false
		}
	}
}

// closeInheritedFDs closes descriptors that the agent's ancestors leaked. A step that inherited
// such a pipe would block its reader until the step ends. The init's own descriptors are recognized
// by their close-on-exec flag.
func closeInheritedFDs() {
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return
	}
	for _, e := range entries {
		fd, err := strconv.Atoi(e.Name())
		if err != nil || fd <= replyFD {
			continue
		}
		if flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); err == nil && flags&unix.FD_CLOEXEC == 0 {
			_ = unix.Close(fd)
		}
	}
}

// runner is the state of an init while it runs a step.
type runner struct {
	dir         string
	self        int
	main        int
	status      syscall.WaitStatus
	ended       time.Time // of the command; zero while it runs
	childless   bool      // no child is left
	stopped     bool
	fenced      bool
	leftRunning bool // another user's leftover processes could not be killed
	sigs        chan os.Signal
	fence       chan time.Duration // receives the remaining grace when the lease expires; nil without a lease
	killAt      time.Time          // when the process tree is killed; zero if not scheduled
	termination termination        // set once the step is being stopped
	used        reapedUsage
	shells      shells
	after       afterPhase
}

// run claims the step in dir, runs it and records its exit.
func run(dir string, self Identity, sigs chan os.Signal, reply io.Writer) error {
	k := &runner{dir: dir, self: self.Pid, sigs: sigs}
	// Opened for both directions, a FIFO needs no reader. It stays open until the process ends.
	if _, err := unix.Open(filepath.Join(dir, aliveFile), unix.O_RDWR|unix.O_CLOEXEC, 0); err != nil {
		return fmt.Errorf("cannot open the FIFO in %s: %w", dir, err)
	}
	var spec Spec
	if ok, err := readAtMost(dir, SpecFile, &spec, maxSpecSize); err != nil || !ok {
		return fmt.Errorf("cannot run the step in %s: no usable %s: %w", dir, SpecFile, err)
	}
	if claimed, err := Claim(dir); err != nil || !claimed {
		if err == nil {
			_, err = io.WriteString(reply, replyTaken)
		}
		return err
	}
	// From here on every outcome must be recorded, because no other init can claim the step.
	exit, err := k.runCommand(self, spec, reply)
	if err != nil {
		exit = Exit{Code: 126, Error: err.Error(), At: time.Now()}
	}
	if err = errors.Join(err, WriteExit(dir, exit)); err == nil && exit.Error != "" {
		_, err = io.WriteString(reply, replyStarted)
	}
	return err
}

// runCommand runs the command and its after script, cleans up, and returns the exit record.
func (k *runner) runCommand(id Identity, spec Spec, reply io.Writer) (Exit, error) {
	id.Before = ownUsage()
	idFile, err := os.OpenFile(filepath.Join(k.dir, initFile), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return Exit{}, fmt.Errorf("cannot record the init's identity: %w", err)
	}
	defer idFile.Close()
	// Write the identity first, so that the agent can find the init once the command exists.
	if err := json.NewEncoder(idFile).Encode(id); err != nil {
		return Exit{}, fmt.Errorf("cannot record the init's identity: %w", err)
	}
	if spec.Lease != "" {
		err := k.watchLease(spec.Lease)
		if errors.Is(err, errLeaseExpired) {
			return startFailure(spec, err), nil
		}
		if err != nil {
			return Exit{}, err
		}
	}
	log, err := newSpool(k.dir)
	if err != nil {
		return Exit{}, err
	}
	k.logError(reserveExit(k.dir, 0o600))
	out, err := k.start(spec)
	if err != nil {
		closeErr := log.close()
		return startFailure(spec, err), closeErr
	}
	id.Main = k.main
	if p, err := stat(k.main); err == nil {
		id.MainStart = p.start
	}
	if err := json.NewEncoder(idFile).Encode(id); err != nil {
		// Only a sweep after this init was killed would need it.
		fmt.Fprintln(os.Stderr, "slipway-init:", err)
	}
	_, _ = io.WriteString(reply, replyStarted)

	out.startPumps(log)
	k.supervise()
	k.runAfter(out.write[0], out.write[1], k.supervise)
	k.logError(out.closeWriters())
	k.killLeftovers()
	if k.leftRunning {
		log.append(appendRecord(nil, flagStderr, time.Now(), []byte("slipway: processes that the step started as another user, for example with sudo, are still running: the agent's user cannot stop them")))
	}
	out.drain()
	exit := k.exitRecord(spec)
	err = log.close()
	exit.Lost, exit.Untold, exit.Log = log.total, log.lost, log.off
	return exit, err
}

// ownIdentity returns the identity of this process.
func ownIdentity() (Identity, error) {
	boot, err := BootID()
	if err != nil {
		return Identity{}, err
	}
	p, err := stat(os.Getpid())
	if err != nil {
		return Identity{}, fmt.Errorf("cannot read the start time of slipway-init: %w", err)
	}
	return Identity{Pid: os.Getpid(), Start: p.start, Boot: boot}, nil
}

// exitRecord builds the record of a command that has exited.
func (k *runner) exitRecord(spec Spec) Exit {
	e := Exit{Code: k.status.ExitStatus(), Stopped: k.stopped, Fenced: k.fenced, At: k.ended}
	if k.status.Signaled() {
		e.Signal = int(k.status.Signal())
		e.Code = 128 + e.Signal
	}
	e.OOM = e.Code != 0 && oomKills(spec) > 0
	k.used.record(&e)
	return e
}

// finished reports whether the command has exited. After a stop it also requires that the other
// processes have: a shell dies from the signal while its child is still cleaning up.
func (k *runner) finished() bool {
	cleaningUp := k.stopped && !k.after.killed && !k.after.running
	awaitsRest := (cleaningUp || k.fenced) && !k.childless
	return !k.ended.IsZero() && !awaitsRest
}

// supervise handles signals and lease expiry for a process step. It returns when the step has
// finished, or when the command has exited and the grace period has passed.
func (k *runner) supervise() {
	timer := time.NewTimer(time.Hour)
	timer.Stop()
	defer timer.Stop()
	if !k.killAt.IsZero() { // the after script has the rest of the grace period
		timer.Reset(time.Until(k.killAt))
	}
	for {
		if k.reap(); k.finished() {
			return
		}
		select {
		case sig := <-k.sigs:
			if sig == unix.SIGTERM || sig == unix.SIGINT {
				k.killIn(k.beginStop(), timer)
			}
		case grace := <-k.fence:
			k.fenced = true
			k.terminate(unix.SIGTERM)
			k.killIn(grace, timer)
		case <-k.after.overdue:
			k.killCommand()
		case <-k.termination.nextScan:
			k.logError(k.termination.scan(k.self))
		case <-timer.C:
			k.logError(killTree(k.self))
			if !k.ended.IsZero() {
				return // killLeftovers handles any survivors
			}
			timer.Reset(10 * pollInterval) // repeat until the command has exited
		}
	}
}

// killIn schedules the kill for the end of a grace period. The earliest deadline wins.
func (k *runner) killIn(grace time.Duration, timer *time.Timer) {
	if at := time.Now().Add(grace); k.killAt.IsZero() || at.Before(k.killAt) {
		k.killAt = at
		timer.Reset(grace)
	}
}

// beginStop sends the signal that stop.json requests, and returns the grace period before the kill.
func (k *runner) beginStop() time.Duration {
	order := Order{Signal: int(unix.SIGTERM), Grace: defaultGrace}
	if _, err := readJSON(k.dir, stopFile, &order); err != nil {
		k.logError(err)
	}
	k.stopped = true
	if order.Signal == int(unix.SIGKILL) {
		return 0
	}
	if k.after.shouldForward(unix.Signal(order.Signal)) {
		k.terminate(unix.Signal(order.Signal))
	}
	return order.Grace
}

// killLeftovers terminates the processes that outlive the command, and waits for them. If the step
// exited by itself, it gives up on those of another user, or the step would never finish. After a
// stop or lease expiry it keeps waiting, because the agent relies on nothing running afterward.
func (k *runner) killLeftovers() {
	if k.reap(); k.childless {
		return
	}
	_ = signalTree(k.self, unix.SIGTERM) // survivors are killed below
	began, wait := time.Now(), 10*pollInterval
	next := time.NewTimer(leftoverGrace)
	defer next.Stop()
	for {
		select {
		case <-k.sigs:
		case <-next.C:
			err := killTree(k.self)
			if errors.Is(err, unix.EPERM) && !k.stopped && !k.fenced && time.Since(began) > otherUserGrace {
				k.leftRunning = true
				return
			}
			k.logError(err)
			wait = min(2*wait, time.Second)
			next.Reset(wait)
		}
		if k.reap(); k.childless {
			return
		}
	}
}

// reap collects every child that ended, the command and adopted orphans alike.
func (k *runner) reap() {
	for {
		var status syscall.WaitStatus
		var used syscall.Rusage
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, &used)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil: // ECHILD
			k.childless = true
			return
		case pid == 0:
			return
		case pid == k.main:
			k.status, k.ended = status, time.Now()
			k.shells.close()
		default:
			k.shells.reaped(pid, status)
		}
		if err == nil {
			k.used.add(used)
		}
	}
}

func (k *runner) logError(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "slipway-init:", err)
	}
}
