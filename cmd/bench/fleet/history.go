//go:build linux

package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
)

const (
	historyMemory = "2Gi"
	historySteps  = 50 // of each run
	historyParts  = 10
)

var historySize = size{Agents: 50, Tenants: 10}

// history is the memory of one coordinator while wide runs pass through it.
type history struct {
	Runs int `json:"runs"`
	// Resident has the peak within each tenth of the runs.
	Resident []int64 `json:"resident_mib"`
	Heap     int64   `json:"final_heap_mib"`
}

func (h history) peak() float64 {
	if len(h.Resident) == 0 {
		return 0
	}
	return float64(slices.Max(h.Resident))
}

func measureHistory(ctx context.Context, o options) (history, error) {
	h := history{Runs: o.historyRuns, Resident: make([]int64, historyParts)}
	err := withOneCoordinator(ctx, o, historySize, func(ctx context.Context, r *round) error {
		for part := range historyParts {
			submit := func(ctx context.Context) error { return r.runWide(ctx, h.Runs/historyParts) }
			watch := func(ctx context.Context) error { return r.watchResident(ctx, &h.Resident[part]) }
			err := during(ctx, submit, watch)
			if err != nil {
				return err
			}
			heap, err := r.cluster.liveHeap(ctx, r.leader)
			if err != nil {
				return err
			}
			h.Heap = heap >> 20
			r.progress(fmt.Sprintf("%d runs: up to %d MiB resident, %d MiB live", (part+1)*h.Runs/historyParts, h.Resident[part], h.Heap))
		}
		return r.profile(ctx, r.leader, "history-heap", "/debug/pprof/heap")
	})
	return h, err
}

// runWide submits runs and finishes all their steps. Each client finishes as many steps as it has submitted
// before it continues, which limits the queue.
func (r *round) runWide(ctx context.Context, runs int) error {
	return concurrently(ctx, runs, func(ctx context.Context, i int) error {
		err := r.tenants[i%len(r.tenants)].submitSteps(ctx, historySteps)
		for step := 0; err == nil && step < historySteps; step++ {
			err = r.fleet.finishOldest(ctx)
		}
		return err
	})
}

func (r *round) watchResident(ctx context.Context, peakMiB *int64) error {
	for {
		resident, err := r.leader.resident()
		if err != nil {
			return err
		}
		*peakMiB = max(*peakMiB, resident>>20)
		if !retry.Pause(ctx, 100*time.Millisecond) {
			return nil
		}
	}
}
