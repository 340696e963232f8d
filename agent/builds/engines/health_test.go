package engines

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestHealth(t *testing.T) {
	t.Parallel()
	steps := func(results ...bool) func(*Health) {
		return func(h *Health) {
			for _, passed := range results {
				h.StepFinished(passed)
			}
		}
	}
	for name, c := range map[string]struct {
		event     func(*Health)
		failures  int64 // of the first probes
		probes    int64
		withdrawn bool
	}{
		"a tenant broke its own engine": {event: (*Health).EngineFailed, probes: 1},
		"one probe fails":               {event: (*Health).EngineFailed, failures: 1, probes: 2},
		"engines do not start":          {event: (*Health).EngineFailed, failures: 10, probes: 11, withdrawn: true},
		"engines run no containers":     {event: steps(false, false, false), failures: 2, probes: 3, withdrawn: true},
		"some steps fail":               {event: steps(false, false, true, false)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := NewHealth()
				fault := errors.New("fault")
				var probes atomic.Int64
				var withdrawn atomic.Bool
				c.event(h)
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				h.Run(ctx, func(context.Context) error {
					withdrawn.CompareAndSwap(false, errors.Is(h.Err(), fault))
					if probes.Add(1) <= c.failures {
						return fault
					}
					return nil
				})
				if probes.Load() != c.probes || withdrawn.Load() != c.withdrawn || h.Err() != nil {
					t.Errorf("%d probes, withdrawn: %v, finally: %v", probes.Load(), withdrawn.Load(), h.Err())
				}
			})
		})
	}
}
