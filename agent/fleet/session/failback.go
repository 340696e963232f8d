package session

import (
	"context"
	"crypto/tls"
	"errors"
	"time"
)

// An agent connected to another zone fails back to a coordinator in its own zone once that coordinator has
// been known for a while and is reachable. The delay is longer while steps are running. The session and its
// steps are unaffected. A coordinator that fails again is avoided for longer each time; see selector.

// errFailback closes a connection in favor of a coordinator in the agent's zone.
var errFailback = errors.New("a coordinator of the agent's own zone is back")

// failbackTiming configures watchFailback.
type failbackTiming struct {
	poll time.Duration // interval between checks; default 10 s
	idle time.Duration // delay while no steps are running; default 30 s
	busy time.Duration // delay while steps are running; default 10 min
}

func (h failbackTiming) withDefaults() failbackTiming {
	if h.poll == 0 {
		h = failbackTiming{poll: 10 * time.Second, idle: 30 * time.Second, busy: 10 * time.Minute}
	}
	return h
}

// watchFailback returns errFailback when the agent should reconnect to its own zone.
func (s *Session) watchFailback(ctx context.Context, conn *connection) error {
	tick := time.NewTicker(s.failback.poll)
	defer tick.Stop()
	var since time.Time // when a coordinator in this zone appeared
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		now := time.Now()
		near, ok := s.selector.nearer(s.cfg.Coordinators(), conn.addr, now)
		if !ok {
			since = time.Time{}
			continue
		}
		if since.IsZero() {
			since = now
		}
		wait := s.failback.idle
		if len(s.cfg.Work.Progress()) > 0 {
			wait = s.failback.busy
		}
		if now.Sub(since) < wait {
			continue
		}
		if err := s.probe(ctx, near.Addr); err != nil {
			s.cfg.Log.Info("a coordinator of this zone is announced but cannot be reached", "coordinator", near.Addr, "error", err)
			s.selector.recordFailure(near.Addr, 0, now)
			since = time.Time{}
			continue
		}
		// Closing the connection would cancel an order, such as a disk cleanup.
		if conn.openOrders.Load() == 0 {
			return errFailback
		}
	}
}

// probe performs a TLS handshake with addr, so that the agent does not drop a working connection for an
// unreachable coordinator.
func (s *Session) probe(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	raw, err := s.dial(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	tlsConn := tls.Client(raw, s.cfg.TLS())
	return errors.Join(tlsConn.HandshakeContext(ctx), tlsConn.Close())
}
