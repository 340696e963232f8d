package logship

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"
)

const (
	// The store counts as unavailable once all requests have failed for defaultFailureTimeout, or
	// none has succeeded for stallTimeout. One chunk can take minutes on a slow connection.
	defaultFailureTimeout = 15 * time.Second
	stallTimeout          = 2 * time.Minute
	// idleTimeout limits how long a log blocks while no upload could free space for it.
	idleTimeout = 5 * time.Second
	// maxBlockAfterExit limits how long the rest of a finished step's log waits for quota, which
	// delays the step's outcome.
	maxBlockAfterExit   = 30 * time.Second
	blockedPollInterval = 50 * time.Millisecond
	// diskFullTimeout is how long a caller waits on a full disk before the log fails.
	diskFullTimeout = 30 * time.Second
)

// Room applies backpressure: it blocks until the log can take another Write. The runtime buffers
// the step's output in the meantime. Call it before each Write, because a Write over the quota goes
// to the overflow. It fails only if ctx ends.
//
//	within the quota               returns immediately
//	over quota, store available    blocks until uploads free space
//	over quota, store unavailable  returns; the log overflows (see maybeOverflow)
//	disk full                      blocks until there is space, or the log fails after 30 s
func (l *Log) Room(ctx context.Context) error {
	for logged := false; ; {
		l.mu.Lock()
		changed, blocked := l.changed, l.mustBlock()
		l.mu.Unlock()
		if !blocked {
			return nil
		}
		if !logged {
			logged = true
			l.ship.log.Debug("a step's log is blocked: the disk is full, or uploads cannot keep up", "attempt", l.attempt)
		}
		timer := time.NewTimer(blockedPollInterval) // another log may free quota
		select {
		case <-ctx.Done():
			timer.Stop()
			return fmt.Errorf("cannot append to the log of attempt %s: %w", l.attempt, context.Cause(ctx))
		case <-changed:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// mustBlock reports whether the next batch must wait. If the quota has space, it sets granted. The
// caller holds mu.
func (l *Log) mustBlock() bool {
	if l.sealed || l.failed != nil {
		return false
	}
	if l.diskFull {
		l.startDiskWait()
		return true
	}
	if l.overflow != nil {
		return false
	}
	// Grant an open batch too, because it may be flushed before the Write.
	if l.granted = len(l.batch) > 0 || !l.overQuota(); l.granted {
		return false // hot path: return before reading the clock
	}
	now := l.clock()
	if !l.exitedAt.IsZero() && now.Sub(l.exitedAt) > maxBlockAfterExit {
		return false
	}
	return l.ship.health.available(now, l.size > l.shipped.offset, l.ship.failureTimeout)
}

// overQuota reports whether the quota forbids the log to grow. The caller holds mu.
func (l *Log) overQuota() bool {
	if l.exitedAt.IsZero() {
		return l.ship.quota.full(l.file.size())
	}
	return l.ship.quota.exceeded()
}

// Ending reports to the log that its step has exited. The remaining output is finite, so it may use
// the last quarter of the quota.
func (l *Log) Ending() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.exitedAt.IsZero() {
		l.exitedAt = l.clock()
	}
	l.wake()
}

// handleWriteError handles a failed write of a batch. A full disk is often temporary, so the batch
// stays in memory and flushLoop retries it until a caller has waited for diskFullTimeout. Other
// errors fail the log immediately. The caller holds mu.
func (l *Log) handleWriteError(err error) error {
	if l.sealed {
		l.startDiskWait() // Finish is waiting
	}
	full := errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
	if !full || !l.diskWaitSince.IsZero() && l.clock().Sub(l.diskWaitSince) >= diskFullTimeout {
		return l.fail(err)
	}
	if !l.diskFull {
		l.diskFull = true
		l.ship.log.Warn("a log is waiting for disk space on the agent", "attempt", l.attempt, "error", err)
		l.ship.relieve()
	}
	l.scheduleFlush()
	return err
}

// startDiskWait starts diskFullTimeout unless it is running. The caller holds mu.
func (l *Log) startDiskWait() {
	if l.diskWaitSince.IsZero() {
		l.diskWaitSince = l.clock()
	}
}

// clearDiskFull records a successful write. The caller holds mu.
func (l *Log) clearDiskFull() { l.diskFull, l.diskWaitSince = false, time.Time{} }
