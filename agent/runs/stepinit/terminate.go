package stepinit

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// termination delivers a stop signal to the step's process tree, from the top down. A process that
// catches SIGTERM is trusted to stop its own children: terraform, for example, needs its providers
// until it has saved its state. Its descendants are signaled only after it exits. All other
// processes, and those in nonForwarding, are signaled together with their children.
//
// The maps go from PID to start time, which guards against PID reuse.
type termination struct {
	sig       unix.Signal
	targets   map[int]uint64 // to be signaled; later processes were started to clean up
	signaled  map[int]uint64 // already signaled
	delegates map[int]uint64 // trusted to stop their own children
	// handled is set once a signalled process may react by starting others. Until
	// then, a new process was forked just before its parent was signalled.
	handled  bool
	nextScan <-chan time.Time
	interval time.Duration // delay of the following scan
}

// Repeated scans find the children of a delegate that has exited. The first comes soon, because
// many Go programs have a handler but exit immediately. The interval then doubles.
const (
	minScanInterval = 100 * time.Millisecond
	maxScanInterval = 3 * time.Second
)

// nonForwarding are programs that catch SIGTERM but do not forward it in time. A shell, for
// example, handles it only after its foreground command exits.
var nonForwarding = []string{
	"sh", "bash", "dash", "ash", "ksh", "mksh", "zsh", "fish", "busybox",
	"task", "go-task", "terragrunt", "ninja", "parallel",
}

// terminate starts a termination with sig. As pid 1 without a usable /proc, it signals all
// processes instead.
func (k *runner) terminate(sig unix.Signal) {
	if k.self == 1 && !ownProc() {
		_ = unix.Kill(-1, sig)
		return
	}
	k.termination = termination{sig: sig, signaled: map[int]uint64{}, delegates: map[int]uint64{}, interval: minScanInterval}
	k.logError(k.termination.scan(k.self))
}

// ownProc reports whether /proc belongs to this process's PID namespace.
func ownProc() bool {
	self, err := os.Readlink("/proc/self")
	return err == nil && self == strconv.Itoa(os.Getpid())
}

// scan signals the descendants of root that are now due, and schedules the next scan.
func (a *termination) scan(root int) error {
	a.nextScan, a.interval = time.After(a.interval), min(2*a.interval, maxScanInterval)
	all, err := processes()
	if err != nil {
		return err
	}
	first := a.targets == nil
	if first {
		a.targets = make(map[int]uint64, len(all))
	}
	children := make(map[int][]process, len(all))
	for _, p := range all {
		children[p.parent] = append(children[p.parent], p)
		if first || !a.handled {
			a.targets[p.pid] = p.start
		}
	}
	var errs []error
	for queue := children[root]; len(queue) > 0; queue = queue[1:] {
		p := queue[0]
		handles, stopsChildren := disposition(p.pid, a.sig)
		a.handled = a.handled || handles
		if a.sig == unix.SIGTERM && stopsChildren { // remember it: GNU make resets its handler after the first signal
			a.delegates[p.pid] = p.start
		}
		if a.signaled[p.pid] != p.start && a.targets[p.pid] == p.start {
			a.signaled[p.pid] = p.start
			if err := unix.Kill(p.pid, a.sig); err != nil && !errors.Is(err, unix.ESRCH) {
				errs = append(errs, fmt.Errorf("cannot send signal %d to process %d: %w", a.sig, p.pid, err))
			}
		}
		if a.delegates[p.pid] != p.start {
			queue = append(queue, children[p.pid]...)
		}
	}
	return errors.Join(errs...)
}

// disposition reports whether a process may survive a signal and react to it,
// and whether it has a handler that is trusted to stop its children.
func disposition(pid int, sig unix.Signal) (handles, stopsChildren bool) {
	f, err := os.Open("/proc/" + strconv.Itoa(pid) + "/status")
	if err != nil {
		return false, false
	}
	defer f.Close()
	trusted := true
	for lines := bufio.NewScanner(f); lines.Scan(); {
		key, value, _ := strings.Cut(lines.Text(), ":")
		mask, err := strconv.ParseUint(strings.TrimSpace(value), 16, 64)
		set := err == nil && mask>>(sig-1)&1 == 1
		switch key {
		case "Name":
			trusted = !slices.Contains(nonForwarding, strings.TrimSpace(value))
		case "SigBlk": // it may use sigwait; a shell blocks signals only while it forks
			handles = set && trusted
		case "SigIgn":
			handles = handles || set
		case "SigCgt":
			return handles || set, set && trusted
		}
	}
	return handles, false
}
