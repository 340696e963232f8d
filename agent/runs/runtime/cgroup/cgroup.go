// Package cgroup reads what the kernel counts of a control group, of version 1
// or 2: a few small files, so that it may be read every second.
package cgroup

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Group is where one group's figures are. A folder that is empty is not known.
type Group struct {
	CPU, Memory, IO string // folders
	Unified         bool   // version 2: all three are one
}

// Of finds the groups of a process, of which every path must hold the word: a
// pid alone may be a stranger's in another namespace. A ci.NotFound says that
// there is nothing to read.
func Of(pid int, word string) (Group, error) {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cgroup")
	if err != nil {
		return Group{}, ci.Errorf(ci.NotFound, "cannot find the control groups of process %d: %w", pid, err)
	}
	points, err := Mounts()
	if err != nil {
		return Group{}, ci.Errorf(ci.NotFound, "cannot find where control groups are mounted: %w", err)
	}
	g := find(text, points, word)
	if g.CPU == "" && g.Memory == "" {
		return Group{}, ci.Errorf(ci.NotFound, "cannot find the control groups of process %d: none of its groups is %q", pid, word)
	}
	return g, nil
}

// controllers whose figures are read.
const (
	cpuacct = "cpuacct"
	memory  = "memory"
	blkio   = "blkio"
)

func find(text []byte, points map[string]string, word string) Group {
	dirs := map[string]string{}
	for line := range bytes.Lines(text) {
		f := strings.SplitN(strings.TrimSpace(string(line)), ":", 3)
		if len(f) != 3 || !strings.Contains(f[2], word) {
			continue
		}
		for _, c := range strings.Split(f[1], ",") {
			if point := points[c]; point != "" {
				dirs[c] = filepath.Join(point, f[2])
			}
		}
	}
	g := Group{CPU: dirs[cpuacct], Memory: dirs[memory], IO: dirs[blkio]}
	if dir := dirs[""]; dir != "" && g == (Group{}) {
		return Group{CPU: dir, Memory: dir, IO: dir, Unified: true}
	}
	return g
}

// Usage reads the figures: what was used since the group was made, and the
// memory of this moment. A ci.NotFound says that the group is gone.
func (g Group) Usage() (ci.Usage, error) {
	var u ci.Usage
	var errs []error
	add := func(err error) { errs = append(errs, err) }
	if g.CPU != "" {
		add(g.cpu(&u))
	}
	if g.Memory != "" {
		add(g.memory(&u))
	}
	if g.IO != "" {
		add(g.io(&u))
	}
	switch err := errors.Join(errs...); {
	case err == nil:
		return u, nil
	case errors.Is(err, fs.ErrNotExist):
		return u, ci.Errorf(ci.NotFound, "the control group is gone: %w", err)
	default:
		return u, ci.Errorf(ci.Internal, "cannot read a control group: %w", err)
	}
}

func (g Group) cpu(u *ci.Usage) error {
	if g.Unified {
		n, err := field(filepath.Join(g.CPU, "cpu.stat"), "usage_usec")
		u.CPU = time.Duration(n) * time.Microsecond
		return err
	}
	n, err := number(filepath.Join(g.CPU, "cpuacct.usage"))
	u.CPU = time.Duration(n)
	return err
}

// memory leaves out the file cache, which would fill any limit. The kernel can drop its active part too,
// which has the files that were read twice or await writing. Shared memory and tmpfs are in neither part.
func (g Group) memory(u *ci.Usage) error {
	file, prefix := "memory.usage_in_bytes", "total_"
	if g.Unified {
		file, prefix = "memory.current", ""
	}
	before, err := number(filepath.Join(g.Memory, file))
	if err != nil {
		return err
	}
	stat, err := os.ReadFile(filepath.Join(g.Memory, "memory.stat"))
	if err != nil {
		return err
	}
	after, err := number(filepath.Join(g.Memory, file))
	held := min(before, after) // a file that is deleted meanwhile must not count as a peak
	for line := range strings.Lines(string(stat)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if name == prefix+"inactive_file" || name == prefix+"active_file" {
			cached, _ := strconv.ParseInt(value, 10, 64) // the kernel writes a number
			held -= cached
		}
	}
	u.MaxMemory = max(held, 0)
	return err
}

// io sums over all disks. Kernels without the controller have no such file.
func (g Group) io(u *ci.Usage) error {
	if g.Unified {
		text, err := os.ReadFile(filepath.Join(g.IO, "io.stat"))
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		u.ReadBytes, u.WriteBytes = ioStat(text)
		return err
	}
	text, err := os.ReadFile(filepath.Join(g.IO, "blkio.throttle.io_service_bytes_recursive"))
	if errors.Is(err, fs.ErrNotExist) {
		text, err = os.ReadFile(filepath.Join(g.IO, "blkio.throttle.io_service_bytes"))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	u.ReadBytes, u.WriteBytes = serviceBytes(text)
	return err
}

// ioStat reads lines such as "8:0 rbytes=1 wbytes=2 rios=3".
func ioStat(text []byte) (read, written int64) {
	for _, f := range strings.Fields(string(text)) {
		name, value, _ := strings.Cut(f, "=")
		n, err := strconv.ParseInt(value, 10, 64)
		switch {
		case err != nil: // a device's number
		case name == "rbytes":
			read += n
		case name == "wbytes":
			written += n
		}
	}
	return read, written
}

// serviceBytes reads lines such as "8:0 Read 1".
func serviceBytes(text []byte) (read, written int64) {
	for line := range bytes.Lines(text) {
		f := strings.Fields(string(line))
		if len(f) != 3 {
			continue
		}
		n, err := strconv.ParseInt(f[2], 10, 64)
		switch {
		case err != nil: // a newer kernel's idea; the others count
		case f[1] == "Read":
			read += n
		case f[1] == "Write":
			written += n
		}
	}
	return read, written
}

func number(file string) (int64, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
}

// field reads one line "name value" of a file; a line that is not there is 0.
func field(file, name string) (int64, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	for line := range bytes.Lines(text) {
		key, value, _ := strings.Cut(strings.TrimSpace(string(line)), " ")
		if key == name {
			return strconv.ParseInt(value, 10, 64)
		}
	}
	return 0, nil
}
