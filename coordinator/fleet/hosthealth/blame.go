// Package hosthealth withdraws hosts that fail work which other hosts can do, and returns them
// after their repair.
//
//	an attempt fails on A, and the step then starts on B   A is blamed
//	three blames                                           A and B repeat the preparation
//	A fails that check, and B passes it                    A is withdrawn
//	A passes a later check                                 A is readmitted
//
// The check is needed because the end of an outage for all hosts also looks like blame. Blames are
// kept in the leader's memory, and withdrawals in the state.
package hosthealth

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/hostfault"
)

const (
	// enoughBlame is the number of blames that lead to a check, and of rounds that need none.
	enoughBlame = 3
	// blameLife is how long a blame counts.
	blameLife = time.Hour
)

// blame is an attempt that failed on one host, and the attempt of the same step that another host then ran.
type blame struct {
	tenant  ci.TenantID
	run     ci.RunID
	step    string
	detail  string
	failed  *ci.Attempt
	witness *ci.Attempt
	at      ci.ClusterTime
}

// start is an attempt whose process a host has started.
type start struct {
	tenant   ci.TenantID
	assigned ci.ClusterTime
}

// record is the evidence about one host.
type record struct {
	blames  []blame        // the latest, at most enoughBlame
	cleared ci.ClusterTime // failures that were assigned before it have been judged

	// rounds are blames with no start on this host between them, each for a failure that came after
	// the blame before. An outage that ends gives one round, however many steps it has failed.
	rounds []blame

	latest  start
	foreign start // the latest of another tenant than that of latest
}

// ledger has the evidence about all hosts. It is pure.
type ledger map[ci.AgentID]*record

func (l ledger) of(id ci.AgentID) *record {
	if l[id] == nil {
		l[id] = &record{}
	}
	return l[id]
}

// observe reads an attempt that has started, and returns the hosts that it blames. It may be called repeatedly.
func (l ledger) observe(r *ci.Run, s *ci.StepRun, witness *ci.Attempt, now ci.ClusterTime) (blamed []ci.AgentID) {
	l.of(witness.Agent).addStart(start{tenant: r.Tenant, assigned: witness.AssignedAt})
	for _, a := range s.Attempts {
		if !hostfault.Proves(witness, a) {
			continue
		}
		b := blame{tenant: r.Tenant, run: r.ID, step: s.ID, detail: ci.RedactLogin(a.Message, r.Source.Repo), failed: a, witness: witness, at: now}
		if l.of(a.Agent).addBlame(b) {
			blamed = append(blamed, a.Agent)
		}
	}
	return blamed
}

func (r *record) addStart(s start) {
	if n := len(r.rounds); n > 0 && s.assigned >= r.rounds[n-1].failed.AssignedAt {
		r.rounds = nil
	}
	switch {
	case s.tenant == r.latest.tenant:
		r.latest.assigned = max(r.latest.assigned, s.assigned)
	case s.assigned >= r.latest.assigned:
		r.foreign = r.latest
		r.latest = s
	case s.assigned >= r.foreign.assigned:
		r.foreign = s
	}
}

// addBlame reports whether the blame counts.
func (r *record) addBlame(b blame) bool {
	r.expire(b.at)
	assigned := b.failed.AssignedAt
	newRound := assigned > r.latest.assigned && (len(r.rounds) == 0 || assigned > r.rounds[len(r.rounds)-1].at)
	if newRound {
		r.rounds = latest(append(r.rounds, b))
	}
	sameStep := func(old blame) bool { return old.run == b.run && old.step == b.step }
	if assigned < r.cleared || slices.ContainsFunc(r.blames, sameStep) {
		return newRound
	}
	r.blames = latest(append(r.blames, b))
	return true
}

func latest(blames []blame) []blame { return blames[max(0, len(blames)-enoughBlame):] }

func (r *record) expire(now ci.ClusterTime) {
	expired := func(b blame) bool { return now.Sub(b.at) > blameLife }
	r.blames = slices.DeleteFunc(r.blames, expired)
	r.rounds = slices.DeleteFunc(r.rounds, expired)
}

// suspicion returns the blame that a check should confirm, or nil if there is not enough blame.
func (l ledger) suspicion(id ci.AgentID, now ci.ClusterTime) *blame {
	r := l.of(id)
	r.expire(now)
	if len(r.blames) < enoughBlame || r.failsOneTenant() {
		return nil
	}
	return new(r.blames[len(r.blames)-1])
}

// failsOneTenant reports whether all blames are for one tenant's steps, while the host has started
// another's. A tenant's own server can refuse a host, which must not take that host from the others.
func (r *record) failsOneTenant() bool {
	first := r.blames[0]
	if slices.ContainsFunc(r.blames, func(b blame) bool { return b.tenant != first.tenant }) {
		return false
	}
	other := r.latest
	if other.tenant == first.tenant {
		other = r.foreign
	}
	return other.tenant != "" && other.assigned > first.failed.AssignedAt
}

// proof returns a blame if the host is broken whatever a check says: it has started nothing during
// several rounds, and the last witness has no such record itself.
func (l ledger) proof(id ci.AgentID, now ci.ClusterTime) *blame {
	r := l.of(id)
	r.expire(now)
	if len(r.rounds) < enoughBlame {
		return nil
	}
	last := r.rounds[len(r.rounds)-1]
	if len(l.of(last.witness.Agent).blames) > 0 {
		return nil
	}
	return &last
}

// dismiss discards the blames of a host, which a check has not confirmed.
func (l ledger) dismiss(id ci.AgentID, now ci.ClusterTime) {
	r := l.of(id)
	r.blames = nil
	r.cleared = now
}

// reset discards all evidence against a host.
func (l ledger) reset(id ci.AgentID, now ci.ClusterTime) {
	l[id] = &record{cleared: now, latest: start{assigned: now}}
}
