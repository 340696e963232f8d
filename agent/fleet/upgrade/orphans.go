package upgrade

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// reapEvery is the pause between looks at children that an earlier program left.
const reapEvery = 5 * time.Second

// Orphans are children of this process that it has not started itself: those of the
// program that it was before. Take them before anything is started.
func Orphans() []int {
	lists, _ := filepath.Glob("/proc/self/task/*/children") // the pattern is good
	var pids []int
	for _, list := range lists {
		raw, err := os.ReadFile(list)
		if err != nil {
			continue // a thread that has ended
		}
		for _, f := range strings.Fields(string(raw)) {
			if pid, err := strconv.Atoi(f); err == nil {
				pids = append(pids, pid)
			}
		}
	}
	return pids
}

// Reap takes the ends of orphans, or they would stay as zombies for as long as this
// process lives. It returns when none is left, or ctx ends.
func Reap(ctx context.Context, pids []int) {
	tick := time.NewTicker(reapEvery)
	defer tick.Stop()
	for len(pids) > 0 {
		left := pids[:0]
		for _, pid := range pids {
			if got, err := syscall.Wait4(pid, nil, syscall.WNOHANG, nil); err == nil && got == 0 {
				left = append(left, pid)
			}
		}
		pids = left
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}
