package volumesync

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// killMarked implements Kill. Docker has no call that ends an exec.
func killMarked(variable string) error {
	if !strings.Contains(variable, "=") {
		return errors.New("the request has no variable")
	}
	// A process may start another before the signal arrives.
	for _, signal := range []unix.Signal{unix.SIGTERM, unix.SIGKILL, unix.SIGKILL} {
		pids, err := markedProcesses(variable)
		if err != nil || len(pids) == 0 {
			return err
		}
		for _, pid := range pids {
			_ = unix.Kill(pid, signal) // it may have exited
		}
		<-time.After(500 * time.Millisecond)
	}
	return nil
}

// markedProcesses includes the descendants, because the environment of another user's process is unreadable.
func markedProcesses(variable string) (pids []int, err error) {
	names, err := readNames("/proc")
	children := map[string][]int{}
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil {
			continue
		}
		environment, _ := os.ReadFile("/proc/" + name + "/environ")
		if slices.Contains(strings.Split(string(environment), "\x00"), variable) {
			pids = append(pids, pid)
			continue
		}
		status, _ := os.ReadFile("/proc/" + name + "/status")
		_, rest, _ := strings.Cut(string(status), "\nPPid:\t")
		parent, _, _ := strings.Cut(rest, "\n")
		children[parent] = append(children[parent], pid)
	}
	for i := 0; i < len(pids); i++ {
		pids = append(pids, children[strconv.Itoa(pids[i])]...)
	}
	return pids, err
}
