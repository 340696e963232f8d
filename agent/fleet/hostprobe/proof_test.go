package hostprobe

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/hostfault"
)

func TestProof(t *testing.T) {
	t.Parallel()
	failsFor := func(d time.Duration) func(context.Context) error {
		began := time.Now()
		return func(context.Context) error {
			if time.Since(began) < d {
				return errors.New("denied")
			}
			return nil
		}
	}
	for name, tt := range map[string]struct {
		execute, bucket time.Duration
		refusal         string
	}{
		"good host":        {},
		"late credentials": {bucket: time.Second},
		"noexec":           {execute: time.Hour, refusal: ci.UnhealthyPrefix + "denied"},
		"no bucket":        {bucket: time.Hour, refusal: hostfault.NoBucketPrefix + "denied"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				p := NewProof(ProofConfig{
					Execute: failsFor(tt.execute), Connected: failsFor(0), Bucket: failsFor(tt.bucket),
					Changed: func() {}, Log: slog.New(slog.DiscardHandler),
				})
				var running sync.WaitGroup
				running.Go(func() { p.Run(t.Context()) })
				err := p.Admit(t.Context())
				if p.Refusal() != tt.refusal || (err == nil) != (tt.refusal == "") {
					t.Errorf("the refusal is %q, and an attempt gets %v", p.Refusal(), err)
				}
				running.Wait()
				if err := p.Admit(t.Context()); err != nil {
					t.Errorf("after the repair: %v", err)
				}
			})
		})
	}
}
