//go:build linux

package main

import (
	"context"
	"path/filepath"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
)

// idle measures an idle fleet's CPU, and its time from submit to start beside that of a
// second cluster, which has one coordinator and as many agents.
func (r *round) idle(ctx context.Context) error {
	used, err := r.usage(ctx, "idle", func(ctx context.Context) error { return retry.Sleep(ctx, r.window/4) })
	if err != nil {
		return err
	}
	r.IdleCores = used.cpu.Seconds() / used.elapsed.Seconds()
	single := &round{options: r.options, result: result{size: r.size}}
	single.cluster, err = startCluster(ctx, r.binary, filepath.Join(r.dir, "single"), 1)
	defer single.cluster.stop()
	if err != nil {
		return err
	}
	if single.fleet, err = newFleet(ctx, single.cluster, r.Agents, r.slots); err != nil {
		return err
	}
	return during(ctx, func(ctx context.Context) error {
		if err := single.connect(ctx); err != nil {
			return err
		}
		var waits [2][]time.Duration
		for i := range 600 {
			side := i / 30 % 2 // alternating, so that both see the same machine
			wait, err := []*round{r, single}[side].runOne(ctx)
			if err != nil {
				return err
			}
			waits[side] = append(waits[side], wait)
		}
		r.IdleWait, r.SingleWait = percentiles(waits[0]), percentiles(waits[1])
		return nil
	}, single.fleet.run)
}

// runOne runs one step to its end, and returns how long it waited to start.
func (r *round) runOne(ctx context.Context) (time.Duration, error) {
	wait, err := r.probe(ctx, r.probes[0])
	if err != nil {
		return 0, err
	}
	return wait, r.fleet.finishOldest(ctx)
}
