package membership

import (
	"cmp"
	"slices"
	"strings"
)

// Peer is a coordinator as it answers another one that has no state.
type Peer struct {
	ID   string
	Addr string // of its node port
	Zone string
	// HasState: it belongs to a cluster that exists, or did.
	HasState bool
	Expect   int // its own bootstrap_expect
	// Promised is the one node that it will let make the cluster; empty for none
	// yet. It only ever changes to a lower id.
	Promised string
}

// Step is what a node without state does next.
type Step string

// The steps.
const (
	Wait    Step = "wait"    // until others are seen
	Joining Step = "joining" // somebody has state: to be added is the leader's matter
	Propose Step = "propose" // ask all of the set for their promise
)

// Plan is a step and whom it is about.
type Plan struct {
	Step Step
	Set  []Peer // with self, by id; of Propose
	Why  string // for people
}

// Bootstrap returns what self, which has no state, does after it has asked those
// that gossip knows. Expect is its own.
//
//	nobody else            wait
//	one with state         joining: the leader adds this node
//	expect without state   the lowest id proposes, the others wait for it
func Bootstrap(self Peer, others []Peer, expect int) Plan {
	set := []Peer{self}
	for _, p := range others {
		switch {
		case p.HasState:
			return Plan{Step: Joining, Why: "there is a cluster: " + p.ID + " has its state"}
		case p.Expect == 0 || p.ID == self.ID:
			// It waits to be added, and founds nothing.
		case p.Expect != expect:
			return Plan{Step: Wait, Why: p.ID + " has another bootstrap_expect: all nodes need the same"}
		default:
			set = append(set, p)
		}
	}
	if expect <= 0 {
		return Plan{Step: Wait, Why: "no coordinator with the cluster's state was found"}
	}
	slices.SortFunc(set, func(a, b Peer) int { return cmp.Compare(a.ID, b.ID) })
	if len(set) < expect {
		return Plan{Step: Wait, Why: "too few nodes without state for a new cluster: " + names(set)}
	}
	set = set[:expect]
	if set[0].ID != self.ID {
		return Plan{Step: Wait, Set: set, Why: "it is for " + set[0].ID + " to create the cluster"}
	}
	return Plan{Step: Propose, Set: set, Why: "all nodes are here: " + names(set)}
}

// Promise decides whether a node gives its promise to candidate. Own is the
// node's id, promised whom it has promised so far. Renounced says of a node
// whether it has given its own promise to another one, and so will never make a
// cluster: it is asked of the node itself.
//
// Promises only move down: a node bootstraps only while it is promised to itself
// and all of its set have promised it, so that once a set is complete no other
// one can be.
func Promise(own, promised, candidate string, hasState bool, renounced func(id string) bool) (granted bool, why string) {
	switch {
	case hasState:
		return false, own + " has the state of a cluster"
	case promised == candidate:
		return true, ""
	case promised == "":
		return true, ""
	case candidate > promised:
		return false, own + " has promised " + promised
	case promised == own:
		return true, "" // a lower id came: this node makes no cluster any more
	case renounced(promised):
		return true, ""
	}
	return false, own + " has promised " + promised + ", which has not withdrawn"
}

func names(set []Peer) string {
	ids := make([]string, len(set))
	for i, p := range set {
		ids[i] = p.ID
	}
	return strings.Join(ids, ", ")
}
