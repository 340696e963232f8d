// Package earlygc postpones garbage collection while a process that imports it starts.
//
// Package initialization allocates enough for three collections, which cost a short command a third
// of its CPU time. This package has few imports, so it is initialized early.
package earlygc

import (
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"time"
)

// startPercent lets the heap reach 16 MB instead of 4 MB.
const startPercent = 400

// The usual setting returns after the next collection, or after a second in a process that stays small.
func init() {
	if os.Getenv("GOGC") != "" {
		return
	}
	usual := debug.SetGCPercent(startPercent)
	restore := sync.OnceFunc(func() { debug.SetGCPercent(usual) })
	garbage := new([64]byte)
	runtime.AddCleanup(garbage, func(struct{}) { restore() }, struct{}{})
	time.AfterFunc(time.Second, restore)
}
