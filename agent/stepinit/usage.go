package stepinit

import (
	"bytes"
	"os"
	"strconv"
	"time"
)

// Used is what the tree of an init has used.
type Used struct {
	CPU                   time.Duration // of what runs and of what has ended
	Memory                int64         // resident bytes of this moment; what is shared counts in each
	ReadBytes, WriteBytes int64         // from and to disks, where the kernel tells
}

// userTicks is how many clock ticks of /proc make a second, on every Linux.
const userTicks = 100

// ReadUsed reads what the init of dir and all below it have used by now; ok is
// false when the step has ended, or not begun.
func ReadUsed(dir string) (used Used, ok bool, err error) {
	id, ok, err := ReadIdentity(dir)
	if err != nil || !ok {
		return Used{}, false, err
	}
	if p, err := stat(id.Pid); err != nil || p.start != id.Start || p.state == 'Z' {
		return Used{}, false, nil //nolint:nilerr // it has ended, or the pid is another's
	}
	used = whole(func() (Used, bool) { return readTree(id.Pid) })
	if Ended(dir) {
		return Used{}, false, nil // it ended during the walk
	}
	used.CPU = max(0, used.CPU-id.Before.CPU) // which is in finer units
	used.ReadBytes = max(0, used.ReadBytes-id.Before.ReadBytes)
	used.WriteBytes = max(0, used.WriteBytes-id.Before.WriteBytes)
	return used, true, nil
}

// walks bounds how often a tree that changes under the reader is read again.
const walks = 5

// whole repeats a walk during which a process has ended: what that one had used
// was then counted neither by itself nor by its parent.
func whole(walk func() (used Used, complete bool)) Used {
	var most Used
	for range walks {
		used, complete := walk()
		if complete {
			return used
		}
		if used.CPU >= most.CPU {
			most = used
		}
	}
	return most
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

// children lists a process' children by all its threads. A kernel that does not
// tell gives none, and then only what has ended counts.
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

// add counts one process, with all its children that have ended: the kernel
// hands on what those had used when their parent takes note. It reports whether
// the process was there.
func (u *Used) add(pid int) (there bool) {
	dir := "/proc/" + strconv.Itoa(pid)
	if b, err := os.ReadFile(dir + "/stat"); err == nil {
		there = true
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
	return there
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
