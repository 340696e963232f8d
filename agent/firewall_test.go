package agent

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Firewall changes are detected in both directions and survive a restart. An inconclusive probe changes
// nothing.
func TestFirewall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const unknown, blocked, open = 0, 1, 2
		var wall atomic.Int32
		reach := func(context.Context, string) (bool, error) {
			if wall.Load() == unknown {
				return false, errors.New("the engine is busy")
			}
			return wall.Load() == open, nil
		}
		mark, endpoint := filepath.Join(t.TempDir(), "mark"), func() string { return "172.17.0.1:1" }
		f := newFirewall(mark, reach, endpoint, slog.New(slog.DiscardHandler))
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var g errgroup.Group
		g.Go(func() error { return f.run(ctx) })
		after := func(wait time.Duration, want bool) {
			t.Helper()
			time.Sleep(wait)
			synctest.Wait()
			if f.isBlocked() != want {
				t.Errorf("%s later it counts as shut: %v", wait, f.isBlocked())
			}
			if next := newFirewall(mark, reach, endpoint, f.log); next.isBlocked() != want {
				t.Errorf("%s later the next agent takes it for shut: %v", wait, next.isBlocked())
			}
		}
		after(firewallInitialDelay, false)
		wall.Store(blocked)
		after(firewallBlockedInterval, true)
		wall.Store(unknown)
		after(firewallBlockedInterval, true)
		wall.Store(open)
		after(firewallBlockedInterval, false)
		wall.Store(blocked)
		after(firewallOpenInterval, true)
		stop()
		if err := g.Wait(); err != nil {
			t.Error(err)
		}
	})
}

func TestStepsEndpoint(t *testing.T) {
	t.Parallel()
	blocked := &firewall{}
	blocked.blocked.Store(true)
	for _, tt := range []struct {
		firewall      *firewall
		executor, url string
		want          bool
	}{
		{nil, ci.ExecutorProcess, "http://a", true},
		{&firewall{}, ci.ExecutorDocker, "http://a", true},
		{&firewall{}, ci.ExecutorDocker, "", false},
		{blocked, ci.ExecutorDocker, "http://a", false},
		{blocked, ci.ExecutorProcess, "http://a", true},
	} {
		if url, reason := (stepEndpoints{firewall: tt.firewall}).s3Endpoint(tt.executor, tt.url); (url != "") != tt.want || (reason == "") != tt.want {
			t.Errorf("a %s step behind %+v gets %q of %q: %s", tt.executor, tt.firewall, url, tt.url, reason)
		}
	}
}
