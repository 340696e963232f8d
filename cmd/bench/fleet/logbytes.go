//go:build linux

package main

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/base/retry"
)

const longStep = 10 * time.Minute

// logBytes is the size of the Raft entries for each long step, including its share of the agents' checkpoints.
type logBytes struct {
	Current float64 `json:"current"`
	Base    float64 `json:"base,omitempty"`
}

// measureLogBytes runs both binaries concurrently, because they mostly wait.
func measureLogBytes(ctx context.Context, o options) (logBytes, error) {
	var bytes logBytes
	g, ctx := errgroup.WithContext(ctx)
	start := func(binary string, perStep *float64) {
		side := o
		side.binary = binary
		g.Go(func() error {
			return withOneCoordinator(ctx, side, size{Agents: 5, Tenants: 1}, func(ctx context.Context, r *round) (err error) {
				*perStep, err = r.runLongSteps(ctx)
				return err
			})
		})
	}
	start(o.binary, &bytes.Current)
	if o.baseBinary != "" {
		start(o.baseBinary, &bytes.Base)
	}
	err := g.Wait()
	return bytes, err
}

// runLongSteps runs one step in each slot, and returns the bytes of log for each. It stops the coordinator.
func (r *round) runLongSteps(ctx context.Context) (float64, error) {
	r.progress("running steps of " + longStep.String())
	began := time.Now()
	err := concurrently(ctx, r.fleet.slots, func(ctx context.Context, _ int) error { return r.tenants[0].submit(ctx) })
	if err != nil {
		return 0, err
	}
	err = errors.Join(r.full(ctx), retry.Sleep(ctx, longStep))
	if err != nil {
		return 0, err
	}
	err = concurrently(ctx, r.fleet.slots, func(ctx context.Context, _ int) error { return r.fleet.finishOldest(ctx) })
	if err != nil {
		return 0, err
	}
	err = r.fleet.acknowledged(ctx) // the runs have ended by then
	if err != nil {
		return 0, err
	}
	r.cluster.killMembers()
	total, err := bytesSince(filepath.Join(r.dir, "coordinator-0", "raft", "wal"), began)
	return float64(total) / float64(r.fleet.slots), err
}

// bytesSince adds up the entries of a stopped member's log. It fails if one of them has been compacted.
func bytesSince(dir string, since time.Time) (int, error) {
	log, err := wal.Open(dir)
	if err != nil {
		return 0, err
	}
	defer func() { _ = log.Close() }()
	index, err := log.LastIndex()
	if err != nil {
		return 0, err
	}
	for total := 0; ; index-- {
		var entry raft.Log
		err = log.GetLog(index, &entry)
		if err != nil || entry.AppendedAt.Before(since) {
			return total, err
		}
		total += len(entry.Data)
	}
}
