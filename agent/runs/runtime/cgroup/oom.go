package cgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// OOMWatch detects that groups run out of memory at their limits. A lower limit of a group below
// them, such as that of `docker run --memory`, does not count. A nil watch detects nothing.
type OOMWatch struct {
	before map[string]int64 // version 2: the count in each file of events
	events []int            // version 1: event descriptors, because its counters go with each container's group
}

// WatchOOM watches the outer group and these groups of Share. With an error, the watch covers only
// some of them. Close it before they are removed.
func (n Nest) WatchOOM(names ...string) (w *OOMWatch, err error) {
	w = &OOMWatch{before: map[string]int64{}}
	dirs := []string{n.outer(memory)}
	for _, name := range names {
		dirs = append(dirs, filepath.Join(n.inner(memory), name))
	}
	for _, dir := range dirs {
		if n.b.unified {
			file := filepath.Join(dir, "memory.events.local")
			w.before[file] = oomCount(file)
		} else {
			err = errors.Join(err, w.subscribe(dir))
		}
	}
	return w, err
}

func (w *OOMWatch) subscribe(dir string) error {
	control, err := os.Open(filepath.Join(dir, "memory.oom_control"))
	if err != nil {
		return err
	}
	defer control.Close()
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	if err != nil {
		return err
	}
	w.events = append(w.events, fd)
	return write(dir, "cgroup.event_control", fmt.Sprintf("%d %d", fd, control.Fd()))
}

func oomCount(file string) int64 {
	text, _ := os.ReadFile(file) // a group that was removed has no events
	for line := range strings.Lines(string(text)) {
		if number, ok := strings.CutPrefix(line, "oom "); ok {
			count, _ := strconv.ParseInt(strings.TrimSpace(number), 10, 64)
			return count
		}
	}
	return 0
}

// Happened reports whether one of the groups has run out of memory since WatchOOM.
func (w *OOMWatch) Happened() bool {
	if w == nil {
		return false
	}
	for file, before := range w.before {
		if oomCount(file) > before {
			return true
		}
	}
	return slices.ContainsFunc(w.events, func(fd int) bool {
		ready, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0) // a read would reset it
		return ready > 0
	})
}

// Close ends the watch.
func (w *OOMWatch) Close() {
	if w == nil {
		return
	}
	for _, fd := range w.events {
		_ = unix.Close(fd)
	}
	w.events = nil
}

// PeakPids returns the most processes and threads that a group of Share has held. It is zero before Linux 6.1.
func (n Nest) PeakPids(name string) int64 {
	text, _ := os.ReadFile(filepath.Join(n.inner("pids"), name, "pids.peak"))
	peak, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	return peak
}
