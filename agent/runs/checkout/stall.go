package checkout

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	// stallLimit is how long git may wait for a silent server. One that is preparing a pack
	// sends a keep-alive packet every 5 seconds.
	stallLimit = time.Minute
	// stallSamples is how often the activity is sampled within that time. Counting samples keeps
	// a suspended host from being taken for a stall.
	stallSamples = 12
)

var errStalled = errors.New("the server has sent nothing")

// wait waits for a started git command, and calls abort if it stalls.
func (m *Manager) wait(ctx context.Context, cmd *exec.Cmd, abort context.CancelCauseFunc) error {
	running, stop := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() { m.watchStall(running, cmd.Process.Pid, abort) })
	err := cmd.Wait()
	stop()
	watcher.Wait()
	return err
}

// watchStall cancels a git command whose processes all sleep without reading or writing. Git's
// own limit covers only established HTTP transfers. It returns when ctx ends.
func (m *Manager) watchStall(ctx context.Context, session int, cancel context.CancelCauseFunc) {
	tick := time.NewTicker(m.stall / stallSamples)
	defer tick.Stop()
	last := ""
	for idle := 0; idle < stallSamples; idle++ {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		counters, busy := activity(session)
		if busy || counters != last {
			idle = -1
		}
		last = counters
	}
	cancel(fmt.Errorf("%w for %s; check this host's network and DNS", errStalled, m.stall))
}

// activity returns the I/O counters of a session's processes. busy is true if one of them
// computes or waits for a disk, or if the kernel has no counters.
func activity(session int) (counters string, busy bool) {
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		stat, err := os.ReadFile("/proc/" + entry.Name() + "/stat")
		if err != nil {
			continue // it is no process, or has exited
		}
		// After the command's name: state, parent, process group, session.
		fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
		if len(fields) < 4 || fields[3] != strconv.Itoa(session) || fields[0] == "Z" {
			continue
		}
		io, err := os.ReadFile("/proc/" + entry.Name() + "/io")
		if err != nil || fields[0] != "S" {
			return "", true
		}
		counters += string(io)
	}
	return counters, counters == ""
}

// stalledFetch is the latest fetch into a mirror, if it stalled.
type stalledFetch struct {
	at  time.Time
	err error
}

// noteStall records whether a fetch has stalled.
func (m *Manager) noteStall(mirror string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !errors.Is(err, errStalled) {
		delete(m.stalled, mirror)
		return
	}
	m.stalled[mirror] = stalledFetch{time.Now(), err}
}

// stalledSince returns the error of a fetch that stalled after a moment, or nil. The steps that
// waited behind it share its failure, so that they do not stall one after another.
func (m *Manager) stalledSince(mirror string, moment time.Time) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	latest := m.stalled[mirror]
	if latest.at.After(moment) {
		return latest.err
	}
	return nil
}
