//go:build e2e

// Package zones drives a cluster of the real binary on hosts of its own: network
// namespaces in three zones, three coordinators, three agents and one S3 server.
// The tests of one process share the cluster, so each leaves it healthy.
//
//	w := visit(t)                         the cluster, healthy; checked again at the end
//	leader, _ := w.leads(t)               whom all members take for it
//	leader.Kill(); leader.start(t)       kill -9, and the same member again
//	w.net.cut(t, host, both)              no packet comes or goes; heal ends all cuts
//	c, leave := w.gather(t)               clients that submit 20 runs a second
//	c.judge(t)                            what they saw can have been, and nothing is lost
//
// The test's process starts itself again as the only program of a process, mount and
// network namespace. Whatever happens to it, the kernel ends every process, bridge,
// rule and mount with it, so there is nothing to clean up after a run that was killed.
package zones

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// stage says which of the three processes this one is: the first has none, starts
// the second as the namespace's init, and that one the third, which runs the tests.
const stage = "SLIPWAY_ZONES_STAGE"

// programs are what a network is made with.
var programs = []string{"ip", "iptables", "nsenter", "flock", "ss"}

// No test may move the main thread into a host's network. /proc would then show this process there,
// and the test would kill itself with that host.
func init() { runtime.LockOSThread() }

func TestMain(m *testing.M) {
	switch os.Getenv(stage) {
	case "init":
		os.Exit(beInit())
	case "tests":
		code := m.Run()
		if shared != nil {
			shared.end()
		}
		os.Exit(code)
	}
	if !able() {
		os.Exit(m.Run()) // where each test says what is missing
	}
	os.Exit(isolate())
}

func able() bool {
	for _, p := range programs {
		if _, err := exec.LookPath(p); err != nil {
			return false
		}
	}
	return os.Geteuid() == 0
}

// isolate runs this program again in namespaces of its own.
func isolate() int {
	runtime.LockOSThread() // the kernel ends the child with the thread that made it
	sweep()
	home, err := os.MkdirTemp("/tmp", homes+strconv.Itoa(os.Getpid())+"-")
	if err != nil {
		fmt.Fprintln(os.Stderr, "zones:", err)
		return 1
	}
	defer os.RemoveAll(home)
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Env = append(os.Environ(), stage+"=init", "SLIPWAY_ZONES_HOME="+home)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL,
	}
	signal.Ignore(syscall.SIGINT) // Ctrl-C reaches the tests too, and this one waits for them
	return exitCode(cmd.Run())
}

func exitCode(err error) int {
	exit, isExit := errors.AsType[*exec.ExitError](err)
	switch {
	case err == nil:
		return 0
	case isExit:
		return max(1, exit.ExitCode())
	}
	fmt.Fprintln(os.Stderr, "zones: cannot make namespaces:", err)
	return 1
}

// homes begins the name of a run's folder, which goes on with its process id.
const homes = "slz"

// sweep removes the folders of runs that were killed.
func sweep() {
	old, _ := filepath.Glob("/tmp/" + homes + "*-*") // the pattern is good
	for _, dir := range old {
		pid, _, _ := strings.Cut(strings.TrimPrefix(filepath.Base(dir), homes), "-")
		if n, err := strconv.Atoi(pid); err == nil && syscall.Kill(n, 0) == syscall.ESRCH {
			_ = os.RemoveAll(dir)
		}
	}
}

// beInit is process 1 of the namespace: it runs the tests, and buries what has lost
// its parent, as steps do whose agent was killed.
func beInit() int {
	for _, m := range []struct {
		source, target, kind string
		flags                uintptr
	}{
		{"", "/", "", unix.MS_REC | unix.MS_PRIVATE},
		{"proc", "/proc", "proc", 0},
		{"run", "/run", "tmpfs", 0}, // names of namespaces, locks of iptables, sockets of agents
	} {
		if m.target == "/run" {
			keepMachineEngine()
		}
		if err := unix.Mount(m.source, m.target, m.kind, m.flags, ""); err != nil {
			fmt.Fprintf(os.Stderr, "zones: cannot mount %s: %v\n", m.target, err)
			return 1
		}
	}
	self, err := os.Executable()
	if err != nil {
		fmt.Fprintln(os.Stderr, "zones:", err)
		return 1
	}
	if err = os.Setenv(stage, "tests"); err == nil && os.Getpid() != 1 {
		err = errors.New("this is not the first process of a namespace")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "zones:", err)
		return 1
	}
	tests, err := os.StartProcess(self, os.Args, &os.ProcAttr{Files: []*os.File{os.Stdin, os.Stdout, os.Stderr}})
	if err != nil {
		fmt.Fprintln(os.Stderr, "zones:", err)
		return 1
	}
	signal.Ignore(syscall.SIGINT)
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil:
			fmt.Fprintln(os.Stderr, "zones: cannot wait for the tests:", err)
			return 1
		case pid == tests.Pid && status.Exited():
			return status.ExitStatus()
		case pid == tests.Pid && status.Signaled():
			return 128 + int(status.Signal())
		}
	}
}
