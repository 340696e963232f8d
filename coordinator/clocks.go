package coordinator

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/slipway-ci/slipway/coordinator/cluster/clocks"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// clockMemory is how long the clock of a node that sends nothing stays known, unless heartbeats are rarer.
	clockMemory = 30 * time.Second
	// maxClockQuestions bounds the agents that one round asks, so that their answers do not displace other gossip.
	maxClockQuestions = 100
)

// otherCoordinators returns the IDs of the other members, and of the former ones that can rejoin.
func (c *coordinator) otherCoordinators() []string {
	ids := c.node.Others()
	for _, m := range c.node.Dropped() {
		ids = append(ids, m.GetNode())
	}
	return ids
}

// askClocks asks the coordinators and the silent agents for their time through gossip, until ctx ends. A wrong clock
// can break TLS, and with it the messages that otherwise report the time.
func (c *coordinator) askClocks(ctx context.Context) error {
	return lifecycle.Every(ctx, memberPollInterval, func() {
		var silent []string
		for _, a := range c.store.View().Agents() {
			if a.Status() == ci.AgentSilent {
				silent = append(silent, string(a.ID))
			}
		}
		rand.Shuffle(len(silent), func(i, j int) { silent[i], silent[j] = silent[j], silent[i] })
		c.gossip.AskClocks(append(c.otherCoordinators(), silent[:min(len(silent), maxClockQuestions)]...))
	})
}

// compareClocks returns the offsets of the cluster's nodes. It ignores the readings of any other node.
func (c *coordinator) compareClocks() clocks.Report {
	now := time.Now()
	times := c.clocks.Times(now)
	nodes := []clocks.Node{{ID: c.identity.NodeID, Coordinator: true, Time: now.Round(0)}}
	add := func(id string, isCoordinator bool) {
		wall, known := times[id]
		if known && id != c.identity.NodeID {
			nodes = append(nodes, clocks.Node{ID: id, Coordinator: isCoordinator, Time: wall})
		}
	}
	for _, id := range c.otherCoordinators() {
		add(id, true)
	}
	for _, a := range c.store.View().Agents() {
		if a.State != ci.AgentGone {
			add(string(a.ID), false)
		}
	}
	leader, _ := c.node.LeaderID()
	return clocks.Compare(nodes, leader)
}
