package gateway

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/agent/builds/dockerproxy"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
)

// A step with on_disconnect: stop is stopped by its init when its lease expires, even if the agent is dead.
// The init cannot stop containers that the step started through its Docker socket, so they would run until an
// agent returns. The gateway outlives the agent, so it watches the same lease and stops them.

const (
	// fenceLag is how long after the init the gateway acts, so that it sees any last-moment renewal that the
	// init saw.
	fenceLag = 100 * time.Millisecond
	// fencePollInterval is the longest time between checks. Timers stop while the host is suspended.
	fencePollInterval = time.Second
)

// fence stops the containers started through a Docker socket when the step's lease expires, unless the socket
// is closed first. The socket then rejects requests but stays open, so that a returning agent can adopt it as
// usual.
func (s *Server) fence(ctx context.Context, closed <-chan struct{}, p *dockerproxy.Proxy, lease string) {
	grace, expired := awaitLeaseExpiry(closed, lease)
	if !expired {
		return
	}
	s.cfg.Log.Warn("a step's lease expired: stopping the containers that it started", "lease", lease)
	if err := p.End(ctx, grace); err != nil {
		s.cfg.Log.Error("containers of a step whose lease expired may still be running", "error", err)
	}
}

// awaitLeaseExpiry waits for the lease in dir to expire and returns the remaining grace period. expired is
// false if the socket closes first. A lease that does not exist yet or has no deadline belongs to a step that
// has not started. A lease that becomes unreadable keeps its last deadline.
func awaitLeaseExpiry(closed <-chan struct{}, dir string) (grace time.Duration, expired bool) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for l := (stepinit.Lease{}); ; {
		select {
		case <-closed:
			return 0, false
		case <-timer.C:
		}
		if next, ok, err := stepinit.ReadLease(dir); err == nil && ok {
			l = next
		}
		left := fencePollInterval
		if l.Deadline > 0 {
			left = l.Deadline + fenceLag - stepinit.Boottime()
		}
		if left <= 0 {
			return max(0, l.Deadline+l.Grace-stepinit.Boottime()), true
		}
		timer.Reset(min(left, fencePollInterval))
	}
}
