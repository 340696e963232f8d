package stepinit

import (
	"bytes"
	"os"
	"strconv"
	"time"
)

// Used is the resource usage of an init's process tree.
type Used struct {
	CPU                   time.Duration // of running and exited processes
	Memory                int64         // current resident bytes; shared pages count once per process
	ReadBytes, WriteBytes int64         // disk I/O, if the kernel reports it
}

// userTicks is USER_HZ, the clock ticks per second in /proc.
const userTicks = 100

// ReadUsed returns the usage so far of the init of dir and its descendants. ok is false if the step
// is not running.
func ReadUsed(dir string) (used Used, ok bool, err error) {
	id, ok, err := ReadIdentity(dir)
	if err != nil || !ok {
		return Used{}, false, err
	}
	if p, err := stat(id.Pid); err != nil || p.start != id.Start || p.state == 'Z' {
		return Used{}, false, nil //nolint:nilerr // the init has exited, and its PID may be reused
	}
	used = retryWalk(func() (Used, bool) { return readTree(id.Pid) })
	if Ended(dir) {
		return Used{}, false, nil // it ended during the walk
	}
	used.CPU = max(0, used.CPU-id.Before.CPU) // Before is more precise, and so can be larger
	used.ReadBytes = max(0, used.ReadBytes-id.Before.ReadBytes)
	used.WriteBytes = max(0, used.WriteBytes-id.Before.WriteBytes)
	return used, true, nil
}

// maxWalks limits the tries of retryWalk.
const maxWalks = 5

// retryWalk repeats a walk during which a process exited, because that process's usage was counted
// neither for it nor for its parent. If no walk is complete, it returns the one with the most CPU
// time.
func retryWalk(walk func() (used Used, complete bool)) Used {
	var best Used
	for range maxWalks {
		used, complete := walk()
		if complete {
			return used
		}
		if used.CPU >= best.CPU {
			best = used
		}
	}
	return best
}

// readTree adds up a process and all below it; complete is false when one of
// them ended meanwhile.
func readTree(root int) (used Used, complete bool) {
	complete = true
	tree := []int{root}
	for i := 0; i < len(tree); i++ {
		tree = append(tree, children(tree[i])...)
		complete = used.add(tree[i]) && complete
	}
	return used, complete
}

// children lists the children of all threads of a process. If the kernel does not expose them, it
// returns none, and only reaped processes are counted.
func children(pid int) []int {
	dir := "/proc/" + strconv.Itoa(pid) + "/task"
	threads, err := os.ReadDir(dir)
	if err != nil {
		return nil
	}
	var out []int
	for _, t := range threads {
		text, err := os.ReadFile(dir + "/" + t.Name() + "/children")
		if err != nil {
			continue
		}
		for _, f := range bytes.Fields(text) {
			if n, err := strconv.Atoi(string(f)); err == nil {
				out = append(out, n)
			}
		}
	}
	return out
}

// add adds the usage of one process, which includes its reaped children. It reports whether the
// process exists.
func (u *Used) add(pid int) (exists bool) {
	dir := "/proc/" + strconv.Itoa(pid)
	if b, err := os.ReadFile(dir + "/stat"); err == nil {
		exists = true
		f := bytes.Fields(b[bytes.LastIndexByte(b, ')')+1:])
		// From field 3 on; see proc(5): utime, stime, cutime, cstime and rss.
		for _, i := range []int{11, 12, 13, 14} {
			u.CPU += time.Duration(number(f, i)) * time.Second / userTicks
		}
		u.Memory += number(f, 21) * int64(os.Getpagesize())
	}
	if b, err := os.ReadFile(dir + "/io"); err == nil {
		for line := range bytes.Lines(b) {
			f := bytes.Fields(line)
			if len(f) != 2 {
				continue
			}
			switch string(f[0]) {
			case "read_bytes:":
				u.ReadBytes += number(f, 1)
			case "write_bytes:":
				u.WriteBytes += number(f, 1)
			}
		}
	}
	return exists
}

func number(f [][]byte, i int) int64 {
	if i >= len(f) {
		return 0
	}
	n, err := strconv.ParseInt(string(f[i]), 10, 64)
	if err != nil {
		return 0 // the process has ended meanwhile
	}
	return n
}
