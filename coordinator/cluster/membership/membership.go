// Package membership decides who is a member of the coordinators' cluster, and
// with which right. It is pure: consensus tells it what is seen, and carries out
// what it says, one change at a time.
package membership

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Node is a coordinator as the leader sees it: one in raft's configuration, one
// that gossip knows, or both.
type Node struct {
	ID   string
	Addr string // of its node port
	Zone string // empty is a zone of its own

	Member bool // in raft's configuration
	Voter  bool
	// Known says where raft's configuration believes a member to be.
	Known string
	// Verified: it answered here, with the certificate of a coordinator of this
	// very cluster and id.
	Verified bool
	Removed  bool          // on the list of those who may not come back
	Silent   time.Duration // since it was last heard; 0 for one that was just heard
	Stable   time.Duration // for how long it has been keeping up; 0 for not at all
}

// Policy is what the operator says.
type Policy struct {
	Voters    int           // at most
	Stabilise time.Duration // how long a node keeps up before it may vote
	DeadAfter time.Duration // of silence
	// Promote is false where this leader must not have voters beside it.
	Promote bool
}

// Action is what to do with a node.
type Action string

// The actions.
const (
	Move    Action = "move"    // tell raft its new address
	Add     Action = "add"     // as a non-voter
	Promote Action = "promote" // to a voter
	Demote  Action = "demote"  // to a non-voter
	Remove  Action = "remove"
)

// Change is one step towards what the members should be.
type Change struct {
	Action Action
	Node   Node
	Why    string // for people
}

// fewest is how many voters are never gone below without anybody's order: of
// three, one of which is dead, as many may fail as of two, and when the dead
// one comes back, more.
const fewest = 3

// Next returns the next change, or false when all is as it should be. Self is
// the leader's id.
//
//	seen by gossip, verified ---- add ----> non-voter ---- promote ----> voter
//	                                            ^                          |
//	                                            +--------- demote ---------+
//	removed by a person, or dead ------- remove ------> gone
func Next(self string, nodes []Node, p Policy) (Change, bool) {
	nodes = slices.Clone(nodes)
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(a.ID, b.ID) })
	s := sortOut(self, nodes, p)
	for _, rule := range []func() (Change, bool){s.removed, s.moved, s.newcomer, s.deadNonVoter, s.grow, s.deadVoter, s.spread, s.even} {
		if c, ok := rule(); ok {
			return c, true
		}
	}
	return Change{}, false
}

// scene is the nodes by what they may become.
type scene struct {
	self  string
	p     Policy
	all   []Node
	live  []Node // voters that are not dead
	dead  []Node // voters
	ready []Node // non-voters that may become voters
	soon  int    // non-voters that are alive, but not stable yet, and strangers
}

func sortOut(self string, nodes []Node, p Policy) *scene {
	s := &scene{self: self, p: p, all: nodes}
	for _, n := range nodes {
		dead := n.ID != self && n.Silent >= p.DeadAfter
		switch {
		case n.Removed:
		case n.Voter && dead:
			s.dead = append(s.dead, n)
		case n.Voter:
			s.live = append(s.live, n)
		case dead:
		case n.Member && n.Verified && n.Stable >= p.Stabilise:
			s.ready = append(s.ready, n)
		case n.Verified:
			s.soon++
		}
	}
	return s
}

// voters counts all of raft's, the removed and the dead too.
func (s *scene) voters() int {
	n := 0
	for _, m := range s.all {
		if m.Voter {
			n++
		}
	}
	return n
}

// heard counts the voters that were heard lately and so can make a quorum.
func (s *scene) heard(without string) int {
	n := 0
	for _, m := range s.all {
		if m.Voter && m.ID != without && (m.ID == s.self || m.Silent < heardWithin) {
			n++
		}
	}
	return n
}

// heardWithin is the silence after which a voter is not counted on.
const heardWithin = 5 * time.Second

// quorumWithout reports whether those that are heard make a quorum once the node
// is no voter any more.
func (s *scene) quorumWithout(id string) bool {
	left := s.voters() - 1
	return left > 0 && s.heard(id) >= left/2+1
}

// removed takes out whom a person has removed, as soon as that leaves a quorum.
// The leader itself has handed its office over before.
func (s *scene) removed() (Change, bool) {
	for _, n := range s.all {
		if n.Removed && n.Member && n.ID != s.self && (!n.Voter || s.quorumWithout(n.ID)) {
			return Change{Remove, n, "it was removed from the cluster"}, true
		}
	}
	return Change{}, false
}

func (s *scene) moved() (Change, bool) {
	for _, n := range s.all {
		if n.Member && !n.Removed && n.Verified && n.Addr != "" && n.Known != "" && n.Addr != n.Known {
			return Change{Move, n, "it is at " + n.Addr + " now"}, true
		}
	}
	return Change{}, false
}

func (s *scene) newcomer() (Change, bool) {
	for _, n := range s.all {
		// Raft refuses a second member at an address, and proposing it would block every later rule.
		taken := slices.ContainsFunc(s.all, func(m Node) bool { return m.Member && m.Known == n.Addr })
		if !n.Member && !n.Removed && n.Verified && n.Addr != "" && !taken {
			return Change{Add, n, "it asks to be a member"}, true
		}
	}
	return Change{}, false
}

func (s *scene) deadNonVoter() (Change, bool) {
	for _, n := range s.all {
		if n.Member && !n.Voter && n.ID != s.self && n.Silent >= s.p.DeadAfter {
			return Change{Remove, n, "it has been silent for too long"}, true
		}
	}
	return Change{}, false
}

// grow promotes towards an odd number of voters that are alive: one where they
// are even, and only two at once where they are odd.
func (s *scene) grow() (Change, bool) {
	if !s.p.Promote || len(s.ready) == 0 {
		return Change{}, false
	}
	best := s.best(s.live, s.ready)
	if len(s.live)%2 == 0 {
		if len(s.live)+1 > s.p.Voters || worse(s.live, with(s.live, best)) {
			return Change{}, false
		}
		return Change{Promote, best, "adding it makes the number of voters odd"}, true
	}
	if len(s.ready) < 2 || len(s.live)+2 > s.p.Voters {
		return Change{}, false
	}
	second := s.best(with(s.live, best), slices.DeleteFunc(slices.Clone(s.ready), func(n Node) bool { return n.ID == best.ID }))
	if worse(s.live, with(s.live, best, second)) {
		return Change{}, false
	}
	return Change{Promote, best, "adding it and one more increases the number of voters"}, true
}

func (s *scene) deadVoter() (Change, bool) {
	if s.voters()-1 < fewest {
		return Change{}, false
	}
	for _, n := range s.dead {
		if s.quorumWithout(n.ID) {
			return Change{Remove, n, "it has been silent for too long"}, true
		}
	}
	return Change{}, false
}

// spread begins to replace a voter of a crowded zone by a node of another one:
// it promotes, and even demotes.
func (s *scene) spread() (Change, bool) {
	if !s.p.Promote || len(s.dead) > 0 || len(s.ready) == 0 || len(s.live) < fewest || len(s.live)%2 == 0 {
		return Change{}, false
	}
	out := s.surplus(s.live)
	rest := slices.DeleteFunc(slices.Clone(s.live), func(n Node) bool { return n.ID == out.ID })
	in := s.best(rest, s.ready)
	if crowd(with(rest, in)) >= crowd(s.live) {
		return Change{}, false
	}
	return Change{Promote, in, "its zone needs a voter more than the zone of " + out.ID}, true
}

// even demotes one of an even number of voters when nobody is there, or on the
// way, to make it odd; never below three.
func (s *scene) even() (Change, bool) {
	over := len(s.live) > s.p.Voters && len(s.live) > fewest
	lone := len(s.live)%2 == 0 && len(s.live) > fewest && s.soon == 0
	if len(s.dead) > 0 || !over && !lone {
		return Change{}, false
	}
	out := s.surplus(s.live)
	if out.ID == s.self || !s.quorumWithout(out.ID) {
		return Change{}, false
	}
	return Change{Demote, out, "removing it makes the number of voters odd"}, true
}

// best returns the candidate from the zone with the fewest voters, by id where
// several are as good.
func (s *scene) best(voters, from []Node) Node {
	zones := count(voters)
	return slices.MinFunc(from, func(a, b Node) int {
		return cmp.Or(cmp.Compare(zones[zone(a)], zones[zone(b)]), cmp.Compare(a.ID, b.ID))
	})
}

// surplus returns the voter that is missed least: of the most crowded zone, not
// the leader, the youngest id.
func (s *scene) surplus(voters []Node) Node {
	zones := count(voters)
	return slices.MaxFunc(voters, func(a, b Node) int {
		return cmp.Or(cmp.Compare(zones[zone(a)], zones[zone(b)]),
			cmp.Compare(btoi(a.ID != s.self), btoi(b.ID != s.self)), cmp.Compare(a.ID, b.ID))
	})
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

func with(voters []Node, more ...Node) []Node { return append(slices.Clone(voters), more...) }

func zone(n Node) string {
	if n.Zone == "" {
		return "of " + n.ID
	}
	return "zone " + n.Zone
}

func count(voters []Node) map[string]int {
	zones := map[string]int{}
	for _, n := range voters {
		zones[zone(n)]++
	}
	return zones
}

// crowd is how many voters the fullest zone has.
func crowd(voters []Node) int {
	if len(voters) == 0 {
		return 0
	}
	return slices.Max(slices.Collect(maps.Values(count(voters))))
}

// survives reports whether the voters go on when any one zone is lost.
func survives(voters []Node) bool { return len(voters)-crowd(voters) >= len(voters)/2+1 }

// worse reports whether the cluster could be lost with one zone after a change,
// though not before.
func worse(before, after []Node) bool { return survives(before) && !survives(after) }
