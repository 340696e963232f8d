package logship

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"
)

const (
	// refusedFor is how long the store may refuse everything, and silentFor how long
	// it may take nothing, until it counts as away. A chunk on a bad line takes minutes.
	refusedFor = 15 * time.Second
	silentFor  = 2 * time.Minute
	// idleFor bounds how long a log is held while nothing is on its way that could
	// make room for it.
	idleFor = 5 * time.Second
	// heldEnd bounds how long the outcome of a step that is over waits for a place
	// for the end of its log.
	heldEnd  = 30 * time.Second
	holdPoll = 50 * time.Millisecond
	// fullWait is how long a log waits for a disk that is full.
	fullWait = 30 * time.Second
)

// Room waits while the log should not grow: the disk is full, or the quota is, and a store
// that is slow but there makes room. What is not read meanwhile is kept by the runtime.
// It is called before each Write; one without it, or once the store is away,
// overflows. Its error is that of ctx.
//
//	disk full --> hold --room, or after 30 s an error--> take
//	quota has room ---------------------------------> take
//	full, the store takes things --> hold --room----> take
//	                                  |   (poll)
//	full, the store is away ----------+-------------> overflow (see guard)
func (l *Log) Room(ctx context.Context) error {
	for told := false; ; {
		l.mu.Lock()
		changed, hold := l.changed, l.holds()
		l.mu.Unlock()
		if !hold {
			return nil
		}
		if !told {
			told = true
			l.ship.log.Debug("a step's log is blocked: the disk is full, or uploads cannot keep up", "attempt", l.attempt)
		}
		timer := time.NewTimer(holdPoll) // another log may make the room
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

// holds tells whether the next batch must wait, and otherwise grants its place
// where there is one; the caller holds mu.
func (l *Log) holds() bool {
	if l.sealed || l.failed != nil {
		return false
	}
	if l.full {
		l.waits()
		return true
	}
	if l.over != nil {
		return false
	}
	// A batch that has begun may be on disk by the time of the Write.
	if l.granted = len(l.batch) > 0 || !l.crowded(); l.granted {
		return false // each record of a flood comes by here: no clock is asked before
	}
	now := l.clock()
	if !l.ending.IsZero() && now.Sub(l.ending) > heldEnd {
		return false
	}
	return l.ship.trouble.alive(now, l.size > l.shipped.offset, l.ship.patience)
}

// crowded tells whether the quota has no place for the log to grow; the caller
// holds mu.
func (l *Log) crowded() bool {
	if l.ending.IsZero() {
		return l.ship.quota.full(l.file.size())
	}
	return l.ship.quota.above()
}

// Ending tells that the step is over: what the runtime still has of its log is
// all that comes, and it may take the last of the quota.
func (l *Log) Ending() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ending.IsZero() {
		l.ending = l.clock()
	}
	l.wake()
}

// refused decides about a batch that the disk has not taken, and that is kept; the caller
// holds mu. What fills a disk is often over in a moment, or room is made: the flush loop tries
// again, and the log fails only once somebody has waited for that in vain.
func (l *Log) refused(err error) error {
	if l.sealed {
		l.waits() // Finish does
	}
	full := errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
	if !full || !l.awaited.IsZero() && l.clock().Sub(l.awaited) >= fullWait {
		return l.fail(err)
	}
	if !l.full {
		l.full = true
		l.ship.log.Warn("a log is waiting for disk space on the agent", "attempt", l.attempt, "error", err)
		l.ship.relieve()
	}
	l.soon()
	return err
}

// waits notes that somebody waits for room on the disk; the caller holds mu.
func (l *Log) waits() {
	if l.awaited.IsZero() {
		l.awaited = l.clock()
	}
}

// took notes that the disk has taken a batch; the caller holds mu.
func (l *Log) took() { l.full, l.awaited = false, time.Time{} }
