package stepinit

import (
	"runtime"
	"sync"
)

// Threads is the maximum number of threads of a container's init. It is added to the step's process limit.
const Threads = 12

// spareThreads are reserved in addition to the five or so that a Go program starts with. On a slow
// disk, the two outputs and the lease keep seven busy.
const spareThreads = 6

// reserveThreads makes the Go runtime create threads now, which it keeps for reuse. A step may
// exhaust the process limit, and a Go program that then fails to create a thread crashes, which
// would kill the container.
func reserveThreads() {
	var locked, done sync.WaitGroup
	release := make(chan struct{})
	locked.Add(spareThreads)
	for range spareThreads {
		done.Go(func() {
			runtime.LockOSThread() // forces one thread per goroutine
			defer runtime.UnlockOSThread()
			locked.Done()
			<-release
		})
	}
	locked.Wait()
	close(release)
	done.Wait()
}
