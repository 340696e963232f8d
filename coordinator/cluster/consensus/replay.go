package consensus

import (
	"context"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
)

const (
	// minReplay is the replay time that never causes a snapshot.
	minReplay = 3 * time.Second
	// replayCheckInterval is how often the replay time is compared with its limit.
	replayCheckInterval = time.Second
	// snapshotRetry is the pause after a failed snapshot, as on a full disk.
	snapshotRetry = time.Minute
	// recoveryLoads is how long a started node postpones work on the whole state after its replay,
	// in multiples of the time that its snapshot took to load.
	recoveryLoads = 2
)

// replayCost estimates how long a restart would replay the log: as long as the entries since
// the last snapshot took to apply. Raft counts only entries, and one can hold hundreds of commands.
type replayCost struct {
	mu       sync.Mutex
	work     time.Duration // spent applying entries since the last snapshot
	snapshot time.Duration // spent saving or loading that snapshot
	load     time.Duration // spent loading a snapshot, the last time
}

func (c *replayCost) applied(began time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.work += time.Since(began)
}

func (c *replayCost) pending() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.work
}

// saved records a snapshot and its duration. covers is the replay time that was pending when it began.
func (c *replayCost) saved(covers, took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.work, c.snapshot = max(c.work-covers, 0), took
}

func (c *replayCost) loaded(took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.work, c.snapshot, c.load = 0, took, took
}

func (c *replayCost) loadTime() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.load
}

// due reports whether a replay would take longer than the last snapshot did. A node therefore
// spends about as much time on snapshots as on applying entries, at most.
func (c *replayCost) due() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.work > max(c.snapshot, minReplay)
}

// awaitRecovery gives the CPU to the replay, the election and reconnecting agents after a
// restart. It returns false if ctx ends first.
func (n *Node) awaitRecovery(ctx context.Context) bool {
	if n.WaitApplied(ctx, n.replayTo) != nil {
		return false
	}
	select {
	case <-ctx.Done():
		return false
	case <-time.After(recoveryLoads * n.replay.loadTime()):
		return true
	}
}

// boundReplay takes a snapshot whenever one is due.
func (n *Node) boundReplay(ctx context.Context) {
	if !n.awaitRecovery(ctx) {
		return
	}
	for {
		wait := replayCheckInterval
		if n.replay.due() {
			if err := n.raft.Snapshot().Error(); err != nil && ctx.Err() == nil {
				n.cfg.Log.Warn("cannot save a snapshot; a restart will replay more of the log", "err", err)
				wait = snapshotRetry
			}
		}
		if !retry.Pause(ctx, wait) {
			return
		}
	}
}
