package engines

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
)

const (
	// withdrawAfter is how many probes in a row must fail until the engines count as failing.
	withdrawAfter = 2
	// A failed probe is repeated after firstRetry, and then at doubling intervals up to lastRetry.
	firstRetry = 5 * time.Second
	lastRetry  = 2 * time.Minute
	// minProbeInterval keeps a tenant whose own engine fails from causing constant probes.
	minProbeInterval = 30 * time.Second
	// stepFailures is how many steps in a row must fail on running engines to cause a probe.
	stepFailures = 3
)

// Health tracks whether a host's engines work. A tenant can break its own engine, so a failure
// only causes a probe, and the probes decide. It is safe for concurrent use.
type Health struct {
	suspect chan struct{}
	failed  atomic.Int64 // steps, since the last one that passed
	cause   atomic.Pointer[error]
}

// NewHealth returns the health of engines that are assumed to work.
func NewHealth() *Health { return &Health{suspect: make(chan struct{}, 1)} }

// Err returns why the engines keep failing, or nil.
func (h *Health) Err() error {
	cause := h.cause.Load()
	if cause == nil {
		return nil
	}
	return *cause
}

// EngineFailed records that an attempt could not get its engine.
func (h *Health) EngineFailed() {
	select {
	case h.suspect <- struct{}{}:
	default:
	}
}

// StepFinished records a step's result. It is the only sign of an engine that starts but runs no containers.
func (h *Health) StepFinished(passed bool) {
	if passed {
		h.failed.Store(0)
		return
	}
	failed := h.failed.Add(1)
	if failed%stepFailures == 0 {
		h.EngineFailed()
	}
}

// Run probes after failures until ctx ends.
func (h *Health) Run(ctx context.Context, probe func(context.Context) error) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.suspect:
		}
		h.probeUntilHealthy(ctx, probe)
		retry.Pause(ctx, minProbeInterval)
	}
}

func (h *Health) probeUntilHealthy(ctx context.Context, probe func(context.Context) error) {
	delays := retry.Backoff{Initial: firstRetry, Max: lastRetry}
	for try := 1; ctx.Err() == nil; try++ {
		err := probe(ctx)
		if err == nil {
			h.cause.Store(nil)
			return
		}
		if try >= withdrawAfter && ctx.Err() == nil {
			h.cause.Store(&err)
		}
		retry.Pause(ctx, delays.Next())
	}
}
