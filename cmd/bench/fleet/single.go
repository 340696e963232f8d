//go:build linux

package main

import (
	"context"
	"errors"
	"os"
)

// withOneCoordinator calls measure on a new cluster of one small coordinator, once its agents have connected.
func withOneCoordinator(ctx context.Context, o options, s size, measure func(context.Context, *round) error) (err error) {
	r := &round{options: o, result: result{size: s}}
	r.dir, err = os.MkdirTemp("", "slipway-bench-fleet-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.keepLogs(), os.RemoveAll(r.dir)) }()
	r.cluster, err = startCluster(ctx, o.binary, r.dir, 1, "SLIPWAY_MEMORY="+historyMemory)
	defer r.cluster.stop()
	if err != nil {
		return err
	}
	r.leader = r.cluster.members[0]
	r.fleet, err = newFleet(ctx, r.cluster, s.Agents, o.slots)
	if err != nil {
		return err
	}
	return during(ctx, func(ctx context.Context) error {
		err := r.connect(ctx)
		if err != nil {
			return err
		}
		return measure(ctx, r)
	}, r.fleet.run)
}
