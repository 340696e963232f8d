package clocks

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Tolerance is the largest offset of a correct clock. The alert SlipwayClockOffset has the same limit.
const Tolerance = 5 * time.Second

// Node is a node whose clock is known.
type Node struct {
	ID          string
	Coordinator bool
	Time        time.Time // what its clock shows; all nodes are read at the same moment
}

// Report has the offsets of the nodes' clocks from the cluster's.
type Report struct {
	// Offsets are by node ID, and positive for a clock that is ahead.
	Offsets map[string]time.Duration
	// Coordinators has the IDs of the coordinators among them.
	Coordinators map[string]bool
	// Arbitrary is set if no majority agrees. It is the ID of the coordinator whose clock stands in for the cluster's.
	Arbitrary string
}

// Compare takes for the cluster's clock the one on which most coordinators agree. With a single coordinator or a tie,
// the agents count too. If that decides nothing either, it takes the leader's. The nodes must include a coordinator.
func Compare(nodes []Node, leader string) Report {
	nodes = slices.SortedFunc(slices.Values(nodes), func(a, b Node) int { return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.ID, b.ID)) })
	coordinators := coordinatorsOf(nodes)
	report := Report{Offsets: make(map[string]time.Duration, len(nodes)), Coordinators: map[string]bool{}}
	for _, n := range coordinators {
		report.Coordinators[n.ID] = true
	}
	reference, agreed := majority(coordinators)
	if !agreed {
		reference, agreed = majority(nodes)
	}
	if !agreed {
		reference = coordinators[max(0, slices.IndexFunc(coordinators, func(n Node) bool { return n.ID == leader }))]
		report.Arbitrary = reference.ID
	}
	for _, n := range nodes {
		report.Offsets[n.ID] = n.Time.Sub(reference.Time).Round(time.Millisecond)
	}
	return report
}

// majority returns the median of the sorted nodes if more than half of them, and at least two, agree with it.
// It prefers a coordinator among those.
func majority(nodes []Node) (_ Node, agreed bool) {
	middle := median(nodes)
	agreeing := slices.DeleteFunc(slices.Clone(nodes), func(n Node) bool { return n.Time.Sub(middle.Time).Abs() > Tolerance })
	coordinators := coordinatorsOf(agreeing)
	if len(coordinators) > 0 {
		middle = median(coordinators)
	}
	return middle, len(agreeing) >= 2 && len(agreeing) > len(nodes)/2
}

func median(sorted []Node) Node { return sorted[len(sorted)/2] }

func coordinatorsOf(nodes []Node) []Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n Node) bool { return !n.Coordinator })
}

// Problem describes a node's wrong clock. It returns "" if the clock is correct or unknown.
func (r Report) Problem(node string) string {
	offset := r.Offsets[node]
	if offset.Abs() <= Tolerance {
		return ""
	}
	direction := "ahead of"
	if offset < 0 {
		direction = "behind"
	}
	text := fmt.Sprintf("its clock is %s %s", offset.Abs().Round(time.Second), direction)
	if r.Arbitrary != "" {
		return fmt.Sprintf("%s that of member %s, and too few nodes agree to tell which is wrong", text, r.Arbitrary)
	}
	return text + " the cluster's"
}
