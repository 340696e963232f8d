package instance

import (
	"context"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/retry"
)

// A shell that runs a command line or a script does not pass the stop signal on. It dies, and the container
// ends with it, which kills the programs that it has started. So the agent suspends the shell,
// signals those programs itself, and waits for them.

const (
	// shellPoll is how much the pause between two polls grows.
	shellPoll = 50 * time.Millisecond
	// readerRounds is how many polls a program at the end of a pipeline has to finish its input.
	readerRounds = 6
	// listTimeout bounds the first listing. After it, the engine sends the signal.
	listTimeout = 30 * time.Second
	// listProcesses uses only built-in commands, because the image may have nothing but the shell.
	// The process of a script has the script's name, so its interpreter is read from its arguments.
	// Bash has its script at descriptor 255; see proc.exitTrap. mayBeShell must accept all that it names a shell.
	listProcesses = `for p in /proc/[0-9]*; do
	echo "Pid: ${p#/proc/}"
	[ -p $p/fd/0 ] && echo "Stdin: pipe"
	while read -r k v; do case $k in Name:|State:|PPid:|SigIgn:|SigCgt:) echo "$k $v";; esac; done <$p/status
	args=; read -r args <$p/cmdline
	for s in /bin/sh /bin/ash /bin/bash /bin/dash; do
		case ${args#/usr} in $s*) [ $p/exe -ef $s ] && echo "Name: sh";; esac
	done
	[ $p/exe -ef /bin/bash ] && for f in $p/cmdline $p/fd/255; do
		[ -f $f ] && while read -r l || [ -n "$l" ]; do
			case $l in *trap*TERM*|*trap*" 15"*|*trap*QUIT*|*trap*USR[12]*) echo "Trap: signal";; esac; l=
		done <$f
	done
done 2>/dev/null; exit 0`
)

var shells = []string{"sh", "ash", "bash", "dash"}

// proc is a process in a container.
type proc struct {
	pid, parent     int
	name            string
	exited          bool
	readsPipe       bool
	namesTrap       bool   // its script seems to trap a stop signal
	caught, ignored uint64 // masks of signals
}

// exitTrap reports whether a process is a bash with a trap for EXIT only. Such a bash catches
// every fatal signal, runs the trap and dies, so only its script shows whether it has another trap.
func (t proc) exitTrap() bool { return t.caught&(1<<(unix.SIGVTALRM-1)) != 0 && !t.namesTrap }

// parseProcs reads the output of listProcesses, and orders the processes by ID.
func parseProcs(text string) (all []proc) {
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if key == "Pid:" {
			pid, _ := strconv.Atoi(value)
			all = append(all, proc{pid: pid})
		}
		if len(all) == 0 {
			continue
		}
		switch t := &all[len(all)-1]; key {
		case "Stdin:":
			t.readsPipe = true
		case "Trap:":
			t.namesTrap = true
		case "Name:":
			t.name = value
		case "State:":
			t.exited = strings.HasPrefix(value, "Z") || strings.HasPrefix(value, "X")
		case "PPid:":
			t.parent, _ = strconv.Atoi(value)
		case "SigIgn:":
			t.ignored, _ = strconv.ParseUint(value, 16, 64)
		case "SigCgt:":
			t.caught, _ = strconv.ParseUint(value, 16, 64)
		}
	}
	all = slices.DeleteFunc(all, func(t proc) bool { return t.exited || t.pid <= 0 })
	slices.SortFunc(all, func(a, b proc) int { return a.pid - b.pid })
	return slices.CompactFunc(all, func(a, b proc) bool { return a.pid == b.pid })
}

// shellStop decides which processes of a command line get the stop signal.
type shellStop struct {
	signal unix.Signal
	root   int          // the container's main process
	seen   map[int]bool // the programs that have been signaled
	resume bool         // the main process has an EXIT trap to run at the end
	idle   int          // polls during which only the readers of pipes were left
}

// swallows reports whether a process is a shell without a trap for the signal.
func (s *shellStop) swallows(t proc) bool {
	traps := func(sig unix.Signal) bool { return (t.caught|t.ignored)&(1<<(sig-1)) != 0 }
	// Shells catch or ignore these on their own. A script that traps them traps SIGTERM too.
	builtIn := s.signal == unix.SIGINT || s.signal == unix.SIGWINCH || s.signal == unix.SIGQUIT && t.caught&(1<<(unix.SIGQUIT-1)) == 0
	return slices.Contains(shells, t.name) && (!traps(s.signal) || t.exitTrap() || builtIn && !traps(unix.SIGTERM))
}

// begin finds the main process, and reports whether it is a shell that would swallow the signal.
func (s *shellStop) begin(all []proc, withInit bool) bool {
	i := slices.IndexFunc(all, func(t proc) bool { return withInit && t.parent == 1 || !withInit && t.pid == 1 })
	if i < 0 {
		return false
	}
	s.root, s.seen, s.resume = all[i].pid, map[int]bool{}, all[i].exitTrap()
	return s.swallows(all[i])
}

// next returns the shells to suspend and the programs to signal, and whether any program is left.
// Only the programs that a shell has started get the signal, as if each were the main process. One
// that reads a pipe gets it last, so that a server can still write to its `tee`.
func (s *shellStop) next(all []proc) (suspend, signal []int, running bool) {
	var writers, readers []int
	var visit func(match func(proc) bool)
	visit = func(match func(proc) bool) {
		for _, t := range all {
			switch {
			case !match(t):
			case s.swallows(t):
				suspend = append(suspend, t.pid)
				visit(func(child proc) bool { return child.parent == t.pid && child.pid != s.root })
			case t.readsPipe:
				readers = append(readers, t.pid)
			default:
				writers = append(writers, t.pid)
			}
		}
	}
	visit(func(t proc) bool { return t.pid == s.root })
	targets := writers
	if len(writers) == 0 {
		if s.idle++; len(s.seen) == 0 || s.idle > readerRounds {
			targets = readers
		}
	}
	for _, pid := range targets {
		if !s.seen[pid] {
			s.seen[pid], signal = true, append(signal, pid)
		}
	}
	return suspend, signal, len(writers)+len(readers) > 0
}

// stopShell signals the programs of a container whose main process is a shell, and waits for
// them within the grace period. If handled is false, it has sent nothing and the engine's signal is needed.
func (w *worker) stopShell(ctx context.Context, c containerState, grace time.Duration) (handled, finished bool) {
	s := &shellStop{signal: c.stopSignal}
	if s.signal == 0 || s.signal == unix.SIGKILL || grace <= 0 || !c.mayRunShell(hostProc) {
		return false, false
	}
	shell := "/bin/sh" // an image without one fails the listing
	if len(c.argv) > 0 && slices.Contains(shells, path.Base(c.argv[0])) {
		shell = c.argv[0]
	}
	run := func(ctx context.Context, script string) (string, error) {
		return w.m.engine.output(ctx, w.id, []string{shell, "-c", script})
	}
	listing, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	out, err := run(listing, listProcesses)
	if err != nil || !s.begin(parseProcs(out), c.withInit) {
		return false, false
	}
	suspended := map[int]bool{}
	send := func(ctx context.Context) (running bool, err error) {
		suspend, signal, running := s.next(parseProcs(out))
		suspend = slices.DeleteFunc(suspend, func(pid int) bool { return suspended[pid] })
		for _, pid := range suspend {
			suspended[pid] = true
		}
		// A shell may have become a program by exec before it was suspended.
		script := killCommand(unix.SIGSTOP, suspend) + killCommand(s.signal, signal) + killCommand(unix.SIGCONT, signal)
		if script != "" {
			_, err = run(ctx, script+"exit 0")
		}
		// A shell that was not suspended yet may have started another program.
		return running || len(suspend) > 0, err
	}
	if _, err := send(listing); err != nil {
		return false, false
	}
	ctx, cancel = context.WithTimeout(ctx, grace)
	defer cancel()
	resumed := false
	for pause := time.Duration(0); retry.Pause(ctx, pause); pause = min(pause+shellPoll, retryInterval) {
		if out, err = run(ctx, listProcesses); err != nil {
			if now, err := w.m.engine.inspectID(ctx, w.key, w.id); err == nil && !now.running {
				return true, true
			}
			continue
		}
		if resumed {
			continue
		}
		running, _ := send(ctx) // after an error, the grace period ends the wait
		if !running && !s.resume {
			return true, true
		} else if !running {
			resumed = true
			_, _ = run(ctx, killCommand(unix.SIGTERM, []int{s.root})+killCommand(unix.SIGCONT, []int{s.root})+"exit 0")
		}
	}
	return true, false
}

func killCommand(sig unix.Signal, pids []int) string {
	if len(pids) == 0 {
		return ""
	}
	command := "kill -" + strconv.Itoa(int(sig))
	for _, pid := range pids {
		command += " " + strconv.Itoa(pid)
	}
	return command + "; "
}

// parseSignal reads a container's stop signal. It returns 0 for a name that it does not know.
func parseSignal(name string) unix.Signal {
	if name == "" {
		return unix.SIGTERM
	}
	if n, err := strconv.Atoi(name); err == nil && n > 0 && n <= 64 {
		return unix.Signal(n)
	}
	return unix.SignalNum("SIG" + strings.TrimPrefix(strings.ToUpper(name), "SIG"))
}
