package stepinit

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// blockUnit is what the kernel counts block I/O in, whatever the device's blocks.
const blockUnit = 512

// spent is what the processes of a step have used that its init has reaped, and those
// that they had reaped. Whose parent ignores SIGCHLD is reaped by nobody, and is
// missing: the figures are a floor.
type spent struct {
	cpu           time.Duration
	rss           int64 // KiB
	blocks, wrote int64
}

func (s *spent) add(ru syscall.Rusage) {
	s.cpu += time.Duration(ru.Utime.Nano() + ru.Stime.Nano())
	s.rss = max(s.rss, ru.Maxrss)
	s.blocks, s.wrote = s.blocks+ru.Inblock, s.wrote+ru.Oublock
}

func (s *spent) record(e *Exit) {
	e.CPU, e.MaxRSS = s.cpu, s.rss<<10
	e.ReadBytes, e.WriteBytes = s.blocks*blockUnit, s.wrote*blockUnit
}

// ownUse is what this process and all that it has reaped have used by now.
func ownUse() Used {
	var all Used
	for _, who := range []int{unix.RUSAGE_SELF, unix.RUSAGE_CHILDREN} {
		var ru syscall.Rusage
		if syscall.Getrusage(who, &ru) == nil { // there is no other error than a wrong who
			all.CPU += time.Duration(ru.Utime.Nano() + ru.Stime.Nano())
			all.ReadBytes, all.WriteBytes = all.ReadBytes+ru.Inblock*blockUnit, all.WriteBytes+ru.Oublock*blockUnit
		}
	}
	return all
}
