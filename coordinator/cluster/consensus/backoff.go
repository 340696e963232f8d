package consensus

import (
	"context"
	"time"
)

const (
	// maxBackoffShift limits the timeouts to four times the profile's.
	maxBackoffShift = 2
	// stableElections is how many election timeouts a leader must last before the
	// timeouts return to the profile's.
	stableElections = 10
)

// backoffFactor returns the multiplier of the timeouts after that many terms have begun
// without a leader. One split vote is normal.
func backoffFactor(terms uint64) int {
	return 1 << min(max(terms, 2)-2, maxBackoffShift)
}

// backOffElections lengthens Raft's timeouts while elections fail. On a starved host a vote
// can take longer than the election timeout, and candidates then interrupt each other
// indefinitely. Raft picks each wait at random between one and two timeouts, so the jitter
// grows as well. An outage causes no backoff: without a quorum, pre-votes fail and the term
// does not advance.
func (n *Node) backOffElections(ctx context.Context) {
	base := n.cfg.Profile
	factor, ledTerm := 1, n.raft.CurrentTerm()
	for ctx.Err() == nil {
		_, changed := n.terms.get()
		_, known := n.LeaderID()
		term := n.raft.CurrentTerm()
		var timeout <-chan time.Time
		if !known {
			if f := backoffFactor(term - ledTerm); f > factor {
				factor = f
				n.cfg.Log.Warn("elections keep failing; raising the Raft timeouts. Check this host's CPU and disk", "term", term, "factor", factor)
				n.setTimeouts(base.Times(factor))
			}
			timeout = time.After(base.Election / 2) // Raft does not announce new terms
		} else if ledTerm = term; factor > 1 {
			timeout = time.After(stableElections * base.Election)
		}
		select {
		case <-timeout:
			if known {
				factor = 1
				n.setTimeouts(base)
			}
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// setTimeouts applies all of p except the lease, which Raft cannot change while it runs.
func (n *Node) setTimeouts(p Profile) {
	c := n.raft.ReloadableConfig()
	c.HeartbeatTimeout, c.ElectionTimeout = p.Heartbeat, p.Election
	if err := n.raft.ReloadConfig(c); err != nil {
		n.cfg.Log.Warn("cannot change the Raft timeouts", "err", err)
	}
}
