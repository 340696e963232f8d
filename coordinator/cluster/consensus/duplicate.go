package consensus

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// duplicateThreshold is how many consecutive checks must find another process with this node's ID.
const duplicateThreshold = 2

// watchDuplicate stops this node if an older process has the same ID, as happens when a data directory or a
// host is copied. The two would vote twice, and entries stored by one would count for the other.
func (n *Node) watchDuplicate(ctx context.Context) {
	tick := time.NewTicker(n.cfg.selfCheckInterval)
	defer tick.Stop()
	at := ""
	for times := 0; times < duplicateThreshold; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if at = n.findDuplicate(ctx); at != "" {
			times++
		} else {
			times = 0
		}
	}
	n.fail(ci.FieldErrorf(ci.Conflict, "identity",
		"another coordinator with the id of this one, %s, runs at %s: one of them is a copy. Stop that one; or, %s", n.cfg.ID, at, reuseAdvice))
}

// findDuplicate returns the address of an older process with this node's ID, or "".
func (n *Node) findDuplicate(ctx context.Context) string {
	for _, s := range n.cfg.Seen() {
		if s.ID != n.cfg.ID || s.Addr == "" || s.Addr == n.cfg.Addr {
			continue
		}
		conn, err := n.peers.dialer.dialAddr(ctx, n.cfg.ID, pki.ProtoHTTP, s.Addr)
		if err != nil {
			continue // unreachable, or a different node
		}
		older := n.cfg.TLS.Older(conn.ConnectionState())
		_ = conn.Close() // only the handshake was needed
		if older {
			return s.Addr
		}
	}
	return ""
}
