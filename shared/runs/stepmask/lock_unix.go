//go:build unix

package stepmask

import (
	"os"
	"syscall"
)

// lock excludes the step's other processes until f is closed.
func lock(f *os.File) error { return syscall.Flock(int(f.Fd()), syscall.LOCK_EX) }
