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
	// Env, set to 1, makes a program that calls MaybeMain an init.
	Env = "SLIPWAY_INIT"
	// Verb is the only argument of an init.
	Verb = "run"

	// replyFD is where an init tells its starter how far it came.
	replyFD = 3
	// leftoverGrace is what processes get that outlive the command.
	leftoverGrace = 100 * time.Millisecond
	// strangerGrace is what those get that are another user's, and hear no signal of ours.
	strangerGrace = 2 * time.Second
	// drainGrace is how long a pipe is read that somebody outside the tree holds.
	drainGrace = 2 * time.Second
	// defaultGrace is for a SIGTERM that comes without an order.
	defaultGrace = 10 * time.Second
)

// What an init answers its starter.
const (
	replyStarted = "started"
	replyTaken   = "taken" // another init, or a stop, claimed the step
)

// takeName keeps `pkill slipway`, by which people end an agent, from its steps.
func takeName() { _ = os.WriteFile("/proc/self/comm", []byte("step-init"), 0) }

// Main is the init of the step whose directory it reads from its standard input. It returns
// the init's own exit code, which says nothing about the step's.
func Main() int {
	// The kernel kills the command when the thread that started it ends.
	runtime.LockOSThread()
	takeName()
	RaiseOOMScore(OOMScore)
	reply := os.NewFile(replyFD, "reply")
	unix.CloseOnExec(replyFD)
	closeStrays()
	sigs := make(chan os.Signal, 64)
	// Caught, not ignored: what is ignored the command would inherit.
	signal.Notify(sigs, unix.SIGCHLD, unix.SIGTERM, unix.SIGINT, unix.SIGHUP)
	takeThreads()
	self, err := whoAmI()
	if err == nil {
		err = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
	}
	if err == nil {
		dir := make([]byte, unix.PathMax)
		n, readErr := os.Stdin.Read(dir) // the agent sends it in one write
		if readErr != nil || toldToEnd(sigs) {
			return 0
		}
		err = run(string(dir[:n]), self, sigs, reply)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "slipway-init:", err)
		_, _ = io.WriteString(reply, "error: "+err.Error()) // nobody may listen any more
		return 1
	}
	return 0
}

// toldToEnd tells whether a signal to end has arrived.
func toldToEnd(sigs <-chan os.Signal) bool {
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

// closeStrays closes what somebody before the agent left open for its children:
// a pipe that a step holds for hours makes its reader wait for hours. What this
// program itself opens is closed on exec, which tells one from the other.
func closeStrays() {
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

// keeper is an init at work.
type keeper struct {
	dir     string
	self    int
	main    int
	status  syscall.WaitStatus
	ended   time.Time // of the command; zero while it runs
	alone   bool      // no child is left
	stopped bool
	fenced  bool
	left    bool // what the command left runs on: it is another user's
	sigs    chan os.Signal
	fence   chan time.Duration // the lease is over; nil without one
	due     time.Time          // when all is killed; zero: not at all
	asks    asking             // once all is to end
	used    spent
	shells  shells
	after   afterPhase
}

// run claims the step in dir, runs it and records its exit.
func run(dir string, self Identity, sigs chan os.Signal, reply io.Writer) error {
	k := &keeper{dir: dir, self: self.Pid, sigs: sigs}
	// Opened for both directions, a FIFO needs no reader. It stays open until the process ends.
	if _, err := unix.Open(filepath.Join(dir, aliveFile), unix.O_RDWR|unix.O_CLOEXEC, 0); err != nil {
		return fmt.Errorf("cannot open the FIFO in %s: %w", dir, err)
	}
	var spec Spec
	if ok, err := readAtMost(dir, SpecFile, &spec, mostSpec); err != nil || !ok {
		return fmt.Errorf("cannot run the step in %s: no usable %s: %w", dir, SpecFile, err)
	}
	if mine, err := Claim(dir); err != nil || !mine {
		if err == nil {
			_, err = io.WriteString(reply, replyTaken)
		}
		return err
	}
	// From here on every end is a record: the agent will not start another init.
	exit, err := k.live(self, spec, reply)
	if err != nil {
		exit = Exit{Code: 126, Error: err.Error(), At: time.Now()}
	}
	if err = errors.Join(err, WriteExit(dir, exit)); err == nil && exit.Error != "" {
		_, err = io.WriteString(reply, replyStarted)
	}
	return err
}

// live runs the command from start to end.
func (k *keeper) live(id Identity, spec Spec, reply io.Writer) (Exit, error) {
	id.Before = ownUse()
	who, err := os.OpenFile(filepath.Join(k.dir, initFile), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return Exit{}, fmt.Errorf("cannot record the init's identity: %w", err)
	}
	defer who.Close()
	// Before there is anything to be found.
	if err := json.NewEncoder(who).Encode(id); err != nil {
		return Exit{}, fmt.Errorf("cannot record the init's identity: %w", err)
	}
	if spec.Lease != "" {
		err := k.guard(spec.Lease)
		if errors.Is(err, errOver) {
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
	k.say(reserveExit(k.dir, 0o600))
	out, err := k.start(spec)
	if err != nil {
		closeErr := log.close()
		return startFailure(spec, err), closeErr
	}
	id.Main = k.main
	if p, err := stat(k.main); err == nil {
		id.MainStart = p.start
	}
	if err := json.NewEncoder(who).Encode(id); err != nil {
		// Only a sweep after this init was killed would need it.
		fmt.Fprintln(os.Stderr, "slipway-init:", err)
	}
	_, _ = io.WriteString(reply, replyStarted)

	out.keep(log)
	k.watch()
	k.runAfter(out.write[0], out.write[1], k.watch)
	k.say(out.given())
	k.clear()
	if k.left {
		log.append(record(nil, flagStderr, time.Now(), []byte("slipway: processes that the step started as another user, for example with sudo, are still running: the agent's user cannot stop them")))
	}
	out.drain()
	exit := k.exit(spec)
	err = log.close()
	exit.Lost, exit.Untold, exit.Log = log.total, log.lost, log.off
	return exit, err
}

// whoAmI returns the identity of this process.
func whoAmI() (Identity, error) {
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

// exit makes the record of a command that ended.
func (k *keeper) exit(spec Spec) Exit {
	e := Exit{Code: k.status.ExitStatus(), Stopped: k.stopped, Fenced: k.fenced, At: k.ended}
	if k.status.Signaled() {
		e.Signal = int(k.status.Signal())
		e.Code = 128 + e.Signal
	}
	e.OOM = e.Code != 0 && oomKills(spec) > 0
	k.used.record(&e)
	return e
}

// over reports whether the command has ended, and with it all that was told to: a shell dies
// of the signal that the program it waits for cleans up after.
func (k *keeper) over() bool {
	cleaningUp := k.stopped && !k.after.killed && !k.after.running
	awaitsRest := (cleaningUp || k.fenced) && !k.alone
	return !k.ended.IsZero() && !awaitsRest
}

// watch returns once the step is over, or its grace and the command are.
func (k *keeper) watch() {
	timer := time.NewTimer(time.Hour)
	timer.Stop()
	defer timer.Stop()
	if !k.due.IsZero() { // the after script has the rest of the grace period
		timer.Reset(time.Until(k.due))
	}
	for {
		if k.reap(); k.over() {
			return
		}
		select {
		case sig := <-k.sigs:
			if sig == unix.SIGTERM || sig == unix.SIGINT {
				k.killIn(k.obey(), timer)
			}
		case grace := <-k.fence:
			k.fenced = true
			k.ask(unix.SIGTERM)
			k.killIn(grace, timer)
		case <-k.after.overdue:
			k.killCommand()
		case <-k.asks.again:
			k.say(k.asks.round(k.self))
		case <-timer.C:
			k.say(killTree(k.self))
			if !k.ended.IsZero() {
				return // what does not go is left to clear
			}
			timer.Reset(10 * pause) // until it is gone
		}
	}
}

// killIn sets the timer for the end of a grace; of several the first counts.
func (k *keeper) killIn(grace time.Duration, timer *time.Timer) {
	if at := time.Now().Add(grace); k.due.IsZero() || at.Before(k.due) {
		k.due = at
		timer.Reset(grace)
	}
}

// obey does the first half of a stop and returns the grace of the second.
func (k *keeper) obey() time.Duration {
	order := Order{Signal: int(unix.SIGTERM), Grace: defaultGrace}
	if _, err := readJSON(k.dir, stopFile, &order); err != nil {
		k.say(err)
	}
	k.stopped = true
	if order.Signal == int(unix.SIGKILL) {
		return 0
	}
	if k.after.admits(unix.Signal(order.Signal)) {
		k.ask(unix.Signal(order.Signal))
	}
	return order.Grace
}

// clear ends whatever the command left behind and returns once nothing is left. What is
// another user's is left to itself where the step has ended by itself, or it never would;
// who has told a step to end relies on that.
func (k *keeper) clear() {
	if k.reap(); k.alone {
		return
	}
	_ = signalTree(k.self, unix.SIGTERM) // what does not hear it is killed
	began, wait := time.Now(), 10*pause
	next := time.NewTimer(leftoverGrace)
	defer next.Stop()
	for {
		select {
		case <-k.sigs:
		case <-next.C:
			err := killTree(k.self)
			if errors.Is(err, unix.EPERM) && !k.stopped && !k.fenced && time.Since(began) > strangerGrace {
				k.left = true
				return
			}
			k.say(err)
			wait = min(2*wait, time.Second)
			next.Reset(wait)
		}
		if k.reap(); k.alone {
			return
		}
	}
}

// reap collects every child that ended, the command and adopted orphans alike.
func (k *keeper) reap() {
	for {
		var status syscall.WaitStatus
		var used syscall.Rusage
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, &used)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil: // ECHILD
			k.alone = true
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

func (k *keeper) say(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "slipway-init:", err)
	}
}
