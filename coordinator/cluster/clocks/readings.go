// Package clocks compares the wall clocks of a cluster's nodes, and decides which are wrong.
//
// Nodes put their time into messages that they send anyway. A message's delay makes its sender's clock look slow and
// never fast, so the best estimate is the latest time that the recent readings imply.
package clocks

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// window is how long a reading competes with newer ones. It spans two heartbeats.
const window = 7 * time.Second

// Source is the way by which a reading arrived.
type Source int

const (
	// Direct readings come from the node itself, over mutual TLS.
	Direct Source = iota
	// Relayed readings are another coordinator's direct ones.
	Relayed
	// Gossip needs no valid certificate, but any node can forge it. It counts only without another recent reading.
	Gossip
)

type reading struct {
	wall   time.Time // by the node's clock
	at     time.Time // its arrival, by the local monotonic clock
	source Source
}

// timeAt returns what the node's clock shows now. A jump of the local wall clock does not affect it.
func (r reading) timeAt(now time.Time) time.Time { return r.wall.Add(now.Sub(r.at)) }

// Readings holds what one coordinator has heard of other nodes' clocks. It is safe for concurrent use.
type Readings struct {
	keep time.Duration

	mu     sync.Mutex
	nodes  map[string][]reading // oldest first
	pruned time.Time
}

// NewReadings returns Readings that forget a node after it has sent nothing for the duration keep.
func NewReadings(keep time.Duration) *Readings {
	return &Readings{keep: keep, nodes: map[string][]reading{}}
}

// Add records the time that a node has just reported.
func (r *Readings) Add(node string, wall time.Time, source Source) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	recent := slices.DeleteFunc(r.nodes[node], func(old reading) bool {
		superseded := old.source == source && !old.timeAt(now).After(wall)
		outranked := old.source == Gossip && source != Gossip
		return superseded || outranked || now.Sub(old.at) > window
	})
	verified := len(recent) > 0 && recent[0].source != Gossip
	if source != Gossip || !verified {
		recent = append(recent, reading{wall: wall.Round(0), at: now, source: source})
	}
	r.nodes[node] = recent
	if now.Sub(r.pruned) > r.keep {
		r.pruned = now
		maps.DeleteFunc(r.nodes, func(_ string, all []reading) bool { return now.Sub(all[len(all)-1].at) > r.keep })
	}
}

// Times returns what each node's clock shows at the moment now, which must come from time.Now.
func (r *Readings) Times(now time.Time) map[string]time.Time {
	return r.times(now, func(one reading) bool { return now.Sub(one.at) <= r.keep })
}

// ToRelay is like Times for the recent direct readings. Others would circulate among the coordinators forever.
func (r *Readings) ToRelay(now time.Time) map[string]time.Time {
	return r.times(now, func(one reading) bool { return one.source == Direct && now.Sub(one.at) <= window })
}

func (r *Readings) times(now time.Time, counts func(reading) bool) map[string]time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	times := make(map[string]time.Time, len(r.nodes))
	for node, all := range r.nodes {
		for _, one := range all {
			best, found := times[node]
			better := !found || one.timeAt(now).After(best)
			if better && counts(one) {
				times[node] = one.timeAt(now)
			}
		}
	}
	return times
}
