package main

import (
	"context"
	"errors"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
)

// idle is what a fleet costs that does nothing: how soon it is there, its
// memory, and its processor time; and the same of an agent alone.
func idle(ctx context.Context, b *bed) ([]row, error) {
	rows, err := b.idleness(ctx, "dev", b.fleet.proc.PID())
	if err != nil {
		return nil, err
	}
	ready := row{Name: "dev: start to ready", Unit: "ms", Ours: ms(b.fleet.ready), N: 1, Note: "on an empty folder: certificates, Raft, S3, registry"}
	return append([]row{ready}, rows...), nil
}

// idleAgent is what a build host pays for an agent that has nothing to do.
func idleAgent(ctx context.Context, b *bed) (rows []row, err error) {
	a, err := b.fleet.join(ctx, b)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, stopServer(a)) }()
	if rows, err = b.idleness(ctx, "agent", a.PID()); err != nil {
		return nil, err
	}
	all, err := treeMemory(a.PID())
	return append(rows, row{
		Name: "  with its gateway", Unit: "MB", Ours: float64(all) / 1e6, N: 1, Note: "the process that holds the steps' sockets; what both share counts once",
	}), err
}

// idleness is the memory and the processor time of a process that has just become ready.
func (b *bed) idleness(ctx context.Context, name string, pid int) ([]row, error) {
	span := 10 * time.Second
	if b.quick {
		span = 5 * time.Second
	}
	// What the start set going is not idleness.
	if err := errors.Join(retry.Sleep(ctx, 2*time.Second), settle(ctx)); err != nil {
		return nil, err
	}
	before, err := procOf(pid)
	if err != nil {
		return nil, err
	}
	if err := retry.Sleep(ctx, span); err != nil {
		return nil, err
	}
	after, err := procOf(pid)
	if err != nil {
		return nil, err
	}
	percent := 100 * float64(after.cpu-before.cpu) / float64(span)
	return []row{
		{Name: name + " idle: memory", Unit: "MB", Ours: float64(after.rss) / 1e6, N: 1},
		{Name: name + " idle: processor", Unit: "%", Ours: percent, N: 1, Note: "of one core, over " + span.String()},
	}, nil
}
