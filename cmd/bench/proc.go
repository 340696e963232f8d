package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// proc is what the kernel says of a process.
type proc struct {
	rss, peak int64 // bytes
	cpu       time.Duration
}

// userTicks is how many ticks of /proc make a second, on every Linux.
const userTicks = 100

func procOf(pid int) (proc, error) {
	dir := fmt.Sprintf("/proc/%d", pid)
	status, err := os.ReadFile(dir + "/status")
	stat, serr := os.ReadFile(dir + "/stat")
	if err = errors.Join(err, serr); err != nil {
		return proc{}, err
	}
	var p proc
	for line := range strings.Lines(string(status)) {
		f := strings.Fields(line)
		if len(f) < 2 {
			continue
		}
		kib, _ := strconv.ParseInt(f[1], 10, 64)
		switch f[0] {
		case "VmRSS:":
			p.rss = kib << 10
		case "VmHWM:":
			p.peak = kib << 10
		}
	}
	f := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	for _, i := range []int{11, 12} { // utime and stime
		n, err := strconv.ParseInt(string(f[i]), 10, 64)
		if err != nil {
			return p, err
		}
		p.cpu += time.Duration(n) * time.Second / userTicks
	}
	return p, nil
}

// family are a process and all that it has started, as far as it still runs, with what
// /proc/PID/stat says of each behind its name.
func family(root int) (map[int][][]byte, error) {
	files, err := filepath.Glob("/proc/[0-9]*/stat")
	if err != nil {
		return nil, err
	}
	all, children := map[int][][]byte{}, map[int][]int{}
	for _, file := range files {
		stat, err := os.ReadFile(file)
		if err != nil {
			continue // it has ended
		}
		f := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		parent, perr := strconv.Atoi(string(f[1]))
		if err = errors.Join(err, perr); err != nil {
			return nil, err
		}
		all[pid], children[parent] = f, append(children[parent], pid)
	}
	found := map[int][][]byte{}
	for queue := []int{root}; len(queue) > 0; queue = queue[1:] {
		if stat, runs := all[queue[0]]; runs {
			found[queue[0]] = stat
		}
		queue = append(queue, children[queue[0]]...)
	}
	return found, nil
}

// treeCPU is what a process and all that it has started have used by now, as far as
// it still runs or was waited for.
func treeCPU(root int) (time.Duration, error) {
	found, err := family(root)
	if err != nil {
		return 0, err
	}
	var all time.Duration
	for _, f := range found {
		for _, ticks := range f[11:15] { // utime, stime, and both of its children
			n, err := strconv.ParseInt(string(ticks), 10, 64)
			if err != nil {
				return 0, err
			}
			all += time.Duration(n) * time.Second / userTicks
		}
	}
	return all, nil
}

// treeMemory is what a process and all that it has started take together, in bytes: what
// they share, such as their program, counts once.
func treeMemory(root int) (int64, error) {
	found, err := family(root)
	if err != nil {
		return 0, err
	}
	var all int64
	for pid := range found {
		rollup, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
		if err != nil {
			continue // it has ended
		}
		for line := range strings.Lines(string(rollup)) {
			if f := strings.Fields(line); f[0] == "Pss:" {
				kib, err := strconv.ParseInt(f[1], 10, 64)
				if err != nil {
					return 0, err
				}
				all += kib << 10
			}
		}
	}
	return all, nil
}
