package hosting

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// No further change wakes the loop, so only its own retry can place the instance.
func TestLeaderRepeatsADecisionThatWasNotCommitted(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func() (before, after error){
		"lost":  func() (error, error) { return statetest.Lost(true, false) },
		"panic": func() (error, error) { panic("a bug") },
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, "a")
			w.must(w.request(api, "image", service.Settings{Config: config(1)}))
			began, failures := time.Now(), 0
			now := func() ci.ClusterTime { return w.now.Add(time.Since(began)) }
			p := &statetest.Proposer{Store: w.store, Stamp: statetest.Clock(now)}
			p.Fault = func(context.Context, []state.Command) (before, after error) {
				if time.Since(began) > 3*time.Second {
					return nil, nil
				}
				failures++
				return fail()
			}
			term, end := context.WithTimeout(t.Context(), 5*time.Second)
			defer end()
			err := (&Leader{Store: w.store, Proposer: p, Now: now, Log: slog.New(slog.DiscardHandler)}).Run(term, reconciletest.Monitor())
			if n := len(w.view().Service(api).Instances); err != nil || n != 1 || failures < 3 || failures > 10 {
				t.Errorf("%s: %d instances after %d failures; error %v", name, n, failures, err)
			}
		})
	}
}
