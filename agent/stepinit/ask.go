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

// asking tells what runs that it is to end. Who catches SIGTERM cares for what it has started
// itself, as terraform does for its providers: told as well, they would be gone before it has
// written down what they did.
//
//	told, from the top ──> one that catches it: nobody below ──ends──> who is left of its own: told
//	                  └──> any other, and each shell: all below
//
// Some catch it and leave their own alone.
type asking struct {
	sig   unix.Signal
	old   map[int]uint64 // who ran then, and when each began: who comes later was started to clean up
	told  map[int]uint64 // when each began
	cares map[int]uint64 // likewise, of who cares for its own
	// handled is set once a signalled process may react by starting others. Until
	// then, a new process was forked just before its parent was signalled.
	handled bool
	again   <-chan time.Time
	pause   time.Duration // until then
}

// It is looked for who has lost the one that cared for it: soon, since many programs of Go
// seem to catch what ends them at once, and ever more seldom.
const (
	askAgain  = 100 * time.Millisecond
	askSeldom = 3 * time.Second
)

// careless are programs that catch SIGTERM and tell nobody, or too late: shells mind it only
// once the program that they wait for has ended.
var careless = []string{
	"sh", "bash", "dash", "ash", "ksh", "mksh", "zsh", "fish", "busybox",
	"task", "go-task", "terragrunt", "ninja", "parallel",
}

// ask has all that runs end.
func (k *keeper) ask(sig unix.Signal) {
	if k.self == 1 && !ownProc() {
		_ = unix.Kill(-1, sig)
		return
	}
	k.asks = asking{sig: sig, told: map[int]uint64{}, cares: map[int]uint64{}, pause: askAgain}
	k.say(k.asks.round(k.self))
}

// ownProc tells whether /proc is that of this process' namespace.
func ownProc() bool {
	self, err := os.Readlink("/proc/self")
	return err == nil && self == strconv.Itoa(os.Getpid())
}

// round tells those below root who are to hear it by now.
func (a *asking) round(root int) error {
	a.again, a.pause = time.After(a.pause), min(2*a.pause, askSeldom)
	all, err := processes()
	if err != nil {
		return err
	}
	first := a.old == nil
	if first {
		a.old = make(map[int]uint64, len(all))
	}
	children := make(map[int][]process, len(all))
	for _, p := range all {
		children[p.parent] = append(children[p.parent], p)
		if first || !a.handled {
			a.old[p.pid] = p.start
		}
	}
	var errs []error
	for queue := children[root]; len(queue) > 0; queue = queue[1:] {
		p := queue[0]
		handles, cares := disposition(p.pid, a.sig)
		a.handled = a.handled || handles
		if a.sig == unix.SIGTERM && cares { // make does so no more once it was told
			a.cares[p.pid] = p.start
		}
		if a.told[p.pid] != p.start && a.old[p.pid] == p.start {
			a.told[p.pid] = p.start
			if err := unix.Kill(p.pid, a.sig); err != nil && !errors.Is(err, unix.ESRCH) {
				errs = append(errs, fmt.Errorf("cannot send signal %d to process %d: %w", a.sig, p.pid, err))
			}
		}
		if a.cares[p.pid] != p.start {
			queue = append(queue, children[p.pid]...)
		}
	}
	return errors.Join(errs...)
}

// disposition reports whether a process may survive a signal and react to it,
// and whether it has a handler that is trusted to stop its children.
func disposition(pid int, sig unix.Signal) (handles, cares bool) {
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
			trusted = !slices.Contains(careless, strings.TrimSpace(value))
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
