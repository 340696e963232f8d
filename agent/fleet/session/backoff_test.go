package session

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/wire"
)

// outage is a fleet whose coordinators refuse every connection.
type outage struct {
	agents int
	window time.Duration
	lease  time.Duration // left when the outage begins
	busy   bool          // the agents run steps
	// returns is when gossip announces a coordinator. Until then the agents know of none.
	returns time.Duration
}

// dials returns, in ascending order, when each agent made its nth connection attempt.
func (o outage) dials(t *testing.T, n int) (times []time.Duration) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		start, found := time.Now(), make(chan struct{})
		tasks := lifecycle.NewTasks(t.Context())
		for range o.agents {
			w, attempts := &work{}, 0
			ctx, stop := context.WithCancel(t.Context())
			if o.busy {
				w.setProgress(wire.Progress{Attempt: "a1"})
			}
			s := New(Config{
				Coordinators: func() []Coordinator {
					if time.Since(start) < o.returns {
						return nil
					}
					return []Coordinator{{Addr: "127.0.0.1:1"}}
				},
				Found: func() <-chan struct{} {
					mu.Lock()
					defer mu.Unlock()
					return found
				},
				Dial: func(context.Context, string, string) (net.Conn, error) {
					mu.Lock()
					defer mu.Unlock()
					if attempts++; attempts == n {
						times = append(times, time.Since(start))
						stop()
					}
					return nil, errors.New("connection refused")
				},
				TLS:      func() *tls.Config { return &tls.Config{MinVersion: tls.VersionTLS13} },
				Boottime: func() time.Duration { return time.Since(start) },
				Work:     w, Log: slog.New(slog.DiscardHandler),
			})
			s.reconnectWindow, s.leaseEnd = o.window, o.lease
			tasks.Go("session", func(context.Context) { _ = s.Run(ctx) })
		}
		if o.returns > 0 {
			<-time.After(o.returns)
			mu.Lock()
			close(found)
			found = make(chan struct{})
			mu.Unlock()
		}
		if err := tasks.Wait(); err != nil {
			t.Error(err)
		}
	})
	if len(times) != o.agents {
		t.Fatalf("%d of %d agents made attempt %d", len(times), o.agents, n)
	}
	slices.Sort(times)
	return times
}

// peak returns the largest number of the sorted times within any span.
func peak(times []time.Duration, span time.Duration) (highest int) {
	for i, from := range times {
		end, _ := slices.BinarySearch(times, from+span)
		highest = max(highest, end-i)
	}
	return highest
}

func TestALargeFleetReconnectsGradually(t *testing.T) {
	t.Parallel()
	const agents, window = 200, 2 * time.Second
	for name, c := range map[string]struct {
		outage  outage
		attempt int
	}{
		"a coordinator fails":     {outage{busy: true, lease: time.Minute}, 2},
		"coordinators return":     {outage{busy: true, lease: time.Minute, returns: 5 * time.Second}, 1},
		"the lease has expired":   {outage{busy: true, lease: time.Second, returns: 5 * time.Second}, 1},
		"idle with a short lease": {outage{lease: time.Second}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c.outage.agents, c.outage.window = agents, window
			times := c.outage.dials(t, c.attempt)
			// Without pacing, all agents dial within 100 ms; with it, a tenth at most is expected.
			if n := peak(times, 100*time.Millisecond); n > agents/4 {
				t.Errorf("%d of %d agents dialed within 100 ms", n, agents)
			}
			if last := times[agents-1] - c.outage.returns; last > window {
				t.Errorf("the last agent waited %s, want at most %s", last, window)
			}
		})
	}
}

func TestTheReconnectionDelayIsBounded(t *testing.T) {
	t.Parallel()
	const firstBackoff = 76 * time.Millisecond // 50 ms and its jitter
	for name, c := range map[string]struct {
		outage outage
		limit  time.Duration
	}{
		"a small fleet":        {outage{window: 60 * time.Millisecond}, firstBackoff},
		"an older coordinator": {outage{}, firstBackoff},
		"a negative window":    {outage{window: -time.Hour}, firstBackoff},
		"an excessive window":  {outage{window: time.Hour}, maxPause},
		"a short lease":        {outage{window: maxPause, busy: true, lease: heartbeatTimeout + 2*time.Second}, 500 * time.Millisecond},
		"an expiring lease":    {outage{window: maxPause, busy: true, lease: heartbeatTimeout}, firstBackoff},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c.outage.agents = 50
			if last := slices.Max(c.outage.dials(t, 2)); last > c.limit {
				t.Errorf("the last agent waited %s, want at most %s", last, c.limit)
			}
		})
	}
}

func TestAHeartbeatSetsTheWindowAndTheLease(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	c := b.coordinator()
	c.set(func() { c.window, c.selfFence = 2*time.Second, time.Hour })
	s := b.session(&work{}, c)
	b.eventually("an acknowledged heartbeat", func() bool { return s.LastAck() > 0 })
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reconnectWindow != 2*time.Second || s.leaseEnd != s.lastAck+time.Hour {
		t.Errorf("window %s, lease until %s after a heartbeat at %s", s.reconnectWindow, s.leaseEnd, s.lastAck)
	}
}
