// Package sequence is the state machine of the merge queue. Next is a pure function of a
// pull request's stored state and the current facts, and Advance applies it to a World.
package sequence

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/walltime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

const (
	// Settle is how long a merge request that got no answer may still take effect.
	Settle = time.Minute
	// refusalLimit is how long a refused merge is repeated. Both forges refuse for a
	// while after the base branch or a required status has changed.
	refusalLimit = 2 * time.Minute
	// conflictLimit is how long the forge's own check for conflicts may hold the queue. Gitea's API
	// does not distinguish a running check from a conflict, so the pull request then waits outside the queue.
	conflictLimit = 30 * time.Second
	// testLimit is how long one pull request may hold the queue for its tests.
	testLimit = 6 * time.Hour
)

const outdatedMessage = "update the branch: %s requires branches to be up to date. " +
	"An administrator can turn that rule off, because the queue tests each merge against the current base"

const conflictMessage = "the forge finds a conflict with the base branch, or has not finished checking for one. " +
	"If the pull request's page shows a conflict, update the branch"

// Refused reports whether the forge's refusal to merge holds a pull request back. Next reads Facts.Unmergeable only then.
func Refused(p policy.Pull) bool {
	return p.State == policy.PullMerging && p.Message != "" || p.State == policy.PullWaiting && p.Message == conflictMessage
}

// Facts is what the forge, the policies and the runs say about a pull request now.
type Facts struct {
	Now                time.Time
	Title, Author, URL string
	Head, Base         string
	// BaseCommit is the current commit of Base.
	BaseCommit   string
	Open, Merged bool
	MergeCommit  string

	// Verdict is for Head. It names no policy if no review policy applies.
	Verdict   policy.Verdict
	AutoMerge bool
	// Passed and Failure give the result of the stored test. Neither is set while it runs.
	Passed  bool
	Failure string
	// Outdated is set if the forge would refuse the merge because Head lacks commits of Base.
	Outdated bool
	// Obstacle says which other rule of the forge would refuse the merge.
	Obstacle string
	// Unmergeable is set if the forge's own check for conflicts has found one or has not finished.
	Unmergeable bool
	// Turn is set if no other pull request is ahead in the queue of the stored base branch.
	Turn bool
	// Ahead lists the pull requests that are ahead, in order. For one outside the queue, that is all of them.
	Ahead []*policy.Pull
	// Parallel is how many pull requests may be tested concurrently. 0 means 1.
	Parallel             int
	Fork, Rebase, Paused bool
	// Reproduced is set if the stored speculative test holds for BaseCommit; see policy.Test.Confirmed.
	Reproduced bool
	// Mismatch says why MergeCommit is not known to have the tested tree.
	Mismatch string
	// Landed is set if the base has the tested tree after a merge request, although the forge shows the pull request as open.
	Landed bool
	// Settle replaces the constant of that name if it is set.
	Settle time.Duration
	// Clock has the recent steps of the clock that Now comes from.
	Clock walltime.History
}

// Action is what to do after the state that Next returns is stored.
type Action int

// The actions.
const (
	None Action = iota
	StartTests
	Merge
)

// Next returns the next state of a pull request.
func Next(p policy.Pull, f Facts) (policy.Pull, Action) {
	p = withoutFutureTimes(p, f)
	held := f.Paused && p.Priority != policy.PriorityUrgent
	current := f.Open && len(f.Verdict.Policies) > 0
	same := p.Head == f.Head && p.Base == f.Base
	wanted := p.Withdrawn == (ci.Actor{}) && (p.RequestedBy != ci.Actor{} && p.RequestedBy != ci.System || f.AutoMerge)
	if same && f.Reproduced {
		p.Test.Confirmed = f.BaseCommit
	}
	passed := p.Test.Started && holds(&p.Test, f) && f.Passed && p.Test.Failure == ""
	mergeable := current && same && wanted && f.Verdict.Open() && passed && !f.Outdated && f.Obstacle == "" && !held
	switch {
	case f.Merged:
		return merged(p, f), None
	case same && p.State == policy.PullMerged:
		return p, None
	case same && p.State == policy.PullMerging && f.Landed:
		p.MergeCommit = f.BaseCommit
		p.Commented = true
		return leave(p, policy.PullMerged, "the base branch has the merge; close the pull request if the forge leaves it open"), None
	case p.State == policy.PullMerging && !mergeable && f.Now.Before(p.Unsettled):
		// An earlier request may still merge it, so the next pull request must not start.
		return p, None
	case !current:
		if p.State == "" || p.State.Ended() {
			return p, None
		}
		if f.Open {
			return closed(p, "no review policy applies any more"), None
		}
		return closed(p, "closed without a merge"), None
	case !same || p.State == "" || p.State.Ended():
		p = restart(p, f)
		wanted = f.AutoMerge
	}
	p.Title, p.Author, p.URL, p.Verdict = f.Title, f.Author, f.URL, f.Verdict
	p.Commented = p.Commented || f.Paused && p.State.InQueue()
	switch {
	case p.Withdrawn != ci.Actor{}:
		return remove(p, policy.WithdrawnPrefix+p.Withdrawn.String()), None
	case p.State == policy.PullRemoved:
		return p, None
	case !wanted || !f.Verdict.Open():
		if p.RequestedBy == ci.System {
			p.RequestedBy = ci.Actor{}
		}
		if p.State != policy.PullWaiting {
			p = leave(p, policy.PullWaiting, "")
		}
		return p, None
	case f.Outdated:
		// Slipway does not update the branch itself, because the new head would void the approvals.
		p.RequestedBy, p.Commented = cmp.Or(p.RequestedBy, ci.System), true
		return leave(p, policy.PullWaiting, fmt.Sprintf(outdatedMessage, p.Base)), None
	case f.Obstacle != "":
		p.RequestedBy = cmp.Or(p.RequestedBy, ci.System)
		p.Commented = true
		return leave(p, policy.PullWaiting, f.Obstacle), None
	case p.State == policy.PullWaiting && Refused(p) && f.Unmergeable:
		return p, None
	case p.State == policy.PullWaiting:
		p.RequestedBy = cmp.Or(p.RequestedBy, ci.System)
		p.State, p.Message, p.QueuedAt = policy.PullQueued, "", arrival(f)
		return p, None
	case !f.Turn && (p.State == policy.PullQueued || len(f.Ahead) > 0):
		if f.Paused && !held {
			p = passPaused(p, f.Ahead)
		}
		return behind(p, f)
	}
	return atFront(p, f, mergeable)
}

// holds reports whether a test is of what the forge would produce now.
func holds(t *policy.Test, f Facts) bool { return t.Target() == f.BaseCommit && t.Rebase == f.Rebase }

// withoutFutureTimes restarts the periods of a pull request that began by a clock that was ahead.
func withoutFutureTimes(p policy.Pull, f Facts) policy.Pull {
	settled := f.Now.Add(cmp.Or(f.Settle, Settle))
	if walltime.Future(p.Unsettled, settled) {
		p.Unsettled = settled
	}
	if walltime.Future(p.MergeSince, f.Now) {
		p.MergeSince = f.Now
	}
	return p
}

// atFront decides for the pull request that holds the queue and meets its conditions.
func atFront(p policy.Pull, f Facts, mergeable bool) (policy.Pull, Action) {
	switch {
	case p.State == policy.PullQueued || !holds(&p.Test, f) || !p.Test.Started && len(p.Test.Ahead) > 0:
		return newTest(p, f, f.BaseCommit), StartTests
	case mergeable && Refused(p) && f.Unmergeable && f.Now.Sub(p.MergeSince) >= conflictLimit:
		if f.Now.Before(p.Unsettled) {
			return p, None
		}
		p.Commented = true
		return leave(p, policy.PullWaiting, conflictMessage), None
	case mergeable && Refused(p) && f.Now.Sub(p.MergeSince) >= refusalLimit:
		if f.Now.Before(p.Unsettled) {
			return p, None
		}
		return remove(p, p.Message), None
	case mergeable:
		if p.State != policy.PullMerging {
			p.State, p.Message, p.MergeSince = policy.PullMerging, "", f.Now
		}
		p.Unsettled = f.Now.Add(cmp.Or(f.Settle, Settle))
		return p, Merge
	case p.Test.Started && cmp.Or(p.Test.Failure, f.Failure) != "":
		return remove(p, fmt.Sprintf("%s when tested against %s at %.7s", cmp.Or(p.Test.Failure, f.Failure), p.Base, f.BaseCommit)), None
	case !f.Passed && f.Clock.Since(p.Test.Since, f.Now) >= testLimit:
		return remove(p, "the tests did not finish within 6 hours"), None
	case !p.Test.Started:
		return p, StartTests
	}
	p.State = policy.PullTesting // a run that had passed may have been retried, or the queue is paused
	return p, None
}

// restart forgets everything that was bound to another head or base branch. A withdrawal is bound to neither.
func restart(p policy.Pull, f Facts) policy.Pull {
	next := policy.Pull{
		Repo: p.Repo, Number: p.Number, Version: p.Version, UpdatedAt: p.UpdatedAt, Comment: p.Comment, Commented: p.Commented,
		Head: f.Head, Base: f.Base, State: policy.PullWaiting,
	}
	withdrawn := withdrawal(p)
	if withdrawn != "" {
		return remove(next, withdrawn)
	}
	if p.RequestedBy != (ci.Actor{}) && !p.State.Ended() {
		next.Message = "the merge request ended because the head or the base branch changed"
	}
	return next
}

// withdrawal returns the message that says who has withdrawn a pull request, or "" if it is not withdrawn.
func withdrawal(p policy.Pull) string {
	if p.Withdrawn != (ci.Actor{}) {
		return policy.WithdrawnPrefix + p.Withdrawn.String()
	}
	if !strings.HasPrefix(p.Message, policy.WithdrawnPrefix) {
		return ""
	}
	message, _, _ := strings.Cut(p.Message, "; ")
	return message
}

// closed ends a pull request without a merge. The message keeps a withdrawal for the case that it is reopened.
func closed(p policy.Pull, why string) policy.Pull {
	withdrawn := withdrawal(p)
	if withdrawn != "" {
		why = withdrawn + "; " + why
	}
	return leave(p, policy.PullClosed, why)
}

// leave keeps the last test, because its commit can show changed files that close a
// condition. Without it the condition would open again, and the pull request would cycle.
func leave(p policy.Pull, state policy.PullState, message string) policy.Pull {
	p.State, p.Message = state, message
	p.QueuedAt, p.MergeSince, p.Unsettled = time.Time{}, time.Time{}, time.Time{}
	p.Rank, p.Overtaken = time.Time{}, 0
	return p
}

// remove takes a pull request out of the queue until the next push, /merge or /retry. Only /merge ends a withdrawal.
func remove(p policy.Pull, why string) policy.Pull {
	p.RequestedBy, p.Withdrawn, p.Commented = ci.Actor{}, ci.Actor{}, true
	p.Priority = ""
	return leave(p, policy.PullRemoved, ci.Cut(why, 1000))
}

func merged(p policy.Pull, f Facts) policy.Pull {
	if p.State == "" || p.State.Ended() {
		return p
	}
	message := ""
	switch {
	case p.Head != f.Head || p.Base != f.Base:
		message = "merged outside the queue, before its conditions were evaluated"
		p.Head, p.Base, p.Verdict = f.Head, f.Base, policy.Verdict{}
	case p.State != policy.PullMerging:
		message = ci.Cut("merged outside the queue; at the last evaluation: "+p.Verdict.Summary(), 1000)
	case f.Mismatch != "":
		message, p.Mismatch, p.Commented = ci.Cut(f.Mismatch, 1000), true, true
	}
	p.MergeCommit = f.MergeCommit
	return leave(p, policy.PullMerged, message)
}
