package stepinit

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// blockUnit is the kernel's unit for block I/O, regardless of the device's block size.
const blockUnit = 512

// reapedUsage sums the resource usage of the processes that the init has reaped, including those
// that they reaped. It is a lower bound: children of a process that ignores SIGCHLD are never
// counted.
type reapedUsage struct {
	cpu                       time.Duration
	rss                       int64 // KiB
	readBlocks, writtenBlocks int64
}

func (s *reapedUsage) add(ru syscall.Rusage) {
	s.cpu += time.Duration(ru.Utime.Nano() + ru.Stime.Nano())
	s.rss = max(s.rss, ru.Maxrss)
	s.readBlocks, s.writtenBlocks = s.readBlocks+ru.Inblock, s.writtenBlocks+ru.Oublock
}

func (s *reapedUsage) record(e *Exit) {
	e.CPU, e.MaxRSS = s.cpu, s.rss<<10
	e.ReadBytes, e.WriteBytes = s.readBlocks*blockUnit, s.writtenBlocks*blockUnit
}

// ownUsage returns the usage so far of this process and its reaped children.
func ownUsage() Used {
	var all Used
	for _, who := range []int{unix.RUSAGE_SELF, unix.RUSAGE_CHILDREN} {
		var ru syscall.Rusage
		if syscall.Getrusage(who, &ru) == nil { // fails only for an invalid who
			all.CPU += time.Duration(ru.Utime.Nano() + ru.Stime.Nano())
			all.ReadBytes, all.WriteBytes = all.ReadBytes+ru.Inblock*blockUnit, all.WriteBytes+ru.Oublock*blockUnit
		}
	}
	return all
}
