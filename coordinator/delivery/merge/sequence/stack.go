package sequence

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// Stack says what a pull request behind the front of its queue can be tested on. It is
// the zero value while a pull request ahead is about to get another test.
type Stack struct {
	// Blocked is set if the pull request has to wait without a test.
	Blocked bool
	// Commit is the test commit that contains the pull requests Ahead. Fork is set if one of them is from a fork.
	Commit string
	Ahead  []int
	Fork   bool
}

// StackOn returns the Stack of the pull request behind ahead, if parallel tests may run concurrently. It leaves out
// those whose test has failed: either they will be removed, or one before them will be and all are tested again.
func StackOn(ahead []*policy.Pull, parallel int) Stack {
	var s Stack
	if parallel <= 1 {
		return Stack{Blocked: true}
	}
	for _, q := range ahead {
		switch t := &q.Test; {
		case !q.State.Active() || !t.Parallel:
			return Stack{Blocked: true}
		case s.Commit != "" && t.BaseCommit != s.Commit, !t.Started && t.Failure == "":
			return Stack{}
		case t.Failure == "":
			s.Commit, s.Ahead, s.Fork = t.Commit, append(s.Ahead, q.Number), s.Fork || t.Fork
		}
		if len(s.Ahead) >= parallel {
			return Stack{Blocked: true}
		}
	}
	return s
}

// behind decides for a pull request that meets its conditions and has others ahead. It never removes
// one, because a failure can be the fault of any of those.
func behind(p policy.Pull, f Facts) (policy.Pull, Action) {
	switch s := StackOn(f.Ahead, f.Parallel); {
	// A fork's code must not run with the secrets, caches and tokens of a trusted pull request.
	case s.Blocked || s.Fork && !f.Fork:
		p.State, p.Message, p.MergeSince, p.Unsettled = policy.PullQueued, "", time.Time{}, time.Time{}
	case s.Commit == "":
	case p.State == policy.PullQueued || p.Test.BaseCommit != s.Commit || p.Test.Rebase != f.Rebase:
		p = newTest(p, f, s.Commit)
		p.Test.Ahead = slices.Clone(s.Ahead)
		return p, StartTests
	case p.Test.Failure != "":
	case !p.Test.Started:
		return p, StartTests
	default:
		p.Test.Failure = f.Failure
	}
	return p, None
}

func newTest(p policy.Pull, f Facts, base string) policy.Pull {
	parallel := f.Parallel > 1
	p.Test = policy.Test{BaseCommit: base, Since: f.Now, Rebase: f.Rebase, Parallel: parallel, Fork: parallel && f.Fork}
	p.State, p.Message, p.MergeSince, p.Unsettled = policy.PullTesting, "", time.Time{}, time.Time{}
	return p
}

// arrival returns the QueuedAt of a pull request that enters the queue: after all others, even if a new leader's clock is behind.
func arrival(f Facts) time.Time {
	at := f.Now
	for _, q := range f.Ahead {
		if next := q.QueuedAt.Add(time.Millisecond); at.Before(next) {
			at = next
		}
	}
	return at
}

// passPaused moves an urgent pull request ahead of those that a pause holds, however often they have been overtaken.
func passPaused(p policy.Pull, ahead []*policy.Pull) policy.Pull {
	var held []*policy.Pull
	for _, q := range ahead {
		other := *q
		other.Overtaken = 0
		held = append(held, &other)
	}
	p.Overtake(held)
	return p
}
