package consensus

import "time"

// Profile is a set of raft's timings. Heartbeat and Election are how long a
// follower waits for a leader, and a candidate for votes; Lease is how long a
// leader stays one without hearing from a quorum; Commit is how often an idle
// leader repeats its commit index, for followers that missed a notice.
type Profile struct {
	Heartbeat, Election, Lease, Commit time.Duration
}

// Single is for one voter. Its short timeouts make the election after a restart immediate. A leader with this
// profile adds members but never promotes them: its lease, which Raft cannot change at runtime, is too short
// for a round trip.
func Single() Profile {
	return Profile{
		Heartbeat: 50 * time.Millisecond, Election: 50 * time.Millisecond,
		Lease: 50 * time.Millisecond, Commit: 50 * time.Millisecond,
	}
}

// Region is for voters in one region.
func Region() Profile {
	return Profile{
		Heartbeat: 300 * time.Millisecond, Election: 300 * time.Millisecond,
		Lease: 200 * time.Millisecond, Commit: 100 * time.Millisecond,
	}
}

// Times returns the profile with all timings except Commit multiplied by n. Use 3 across regions and under
// the race detector.
func (p Profile) Times(n int) Profile {
	d := time.Duration(n)
	return Profile{Heartbeat: p.Heartbeat * d, Election: p.Election * d, Lease: p.Lease * d, Commit: p.Commit}
}
