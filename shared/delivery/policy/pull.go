package policy

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// RepoKey identifies a repository on its forge. All links to the repository share it, and so share one merge queue.
func RepoKey(r *ci.Repo) string { return r.Forge + "/" + strconv.FormatInt(r.ForgeID, 10) }

// PullStatus is the name of the one commit status that stands for all merge conditions.
const PullStatus = "slipway/policy"

// PullState is the place of a pull request in the merge queue.
type PullState string

// The states of a pull request.
const (
	PullWaiting PullState = "waiting" // for its conditions, or for /merge
	PullQueued  PullState = "queued"
	PullTesting PullState = "testing"
	PullMerging PullState = "merging"
	PullRemoved PullState = "removed" // from the queue, until a push, /merge or /retry
	PullMerged  PullState = "merged"
	PullClosed  PullState = "closed" // without a merge, or no longer under a review policy
)

// Active reports whether the pull request is being tested or merged.
func (s PullState) Active() bool { return s == PullTesting || s == PullMerging }

// InQueue reports whether the pull request has a place in the queue.
func (s PullState) InQueue() bool { return s == PullQueued || s.Active() }

// Ended reports whether the queue has nothing left to decide.
func (s PullState) Ended() bool { return s == PullMerged || s == PullClosed }

// Pull is the merge state of a pull request to which a review policy applies.
type Pull struct {
	Repo   string // see RepoKey
	Number int
	// Version is the index of the log entry that wrote the row.
	Version uint64 `json:",omitempty"`

	Title, Author, URL string
	// Head is the commit, and Base the branch, that Verdict and the request are for.
	Head, Base string
	Verdict    Verdict
	State      PullState
	// Message says why the pull request was removed, or what delays it.
	Message string `json:",omitempty"`

	// RequestedBy asked to merge Head. It is ci.System for auto-merge, and zero without a request.
	RequestedBy ci.Actor `json:",omitzero"`
	// Withdrawn is set when a user asks to leave the queue, until the queue has let go.
	Withdrawn ci.Actor `json:",omitzero"`
	// Comment is the ID of the latest comment that was executed.
	Comment  int64     `json:",omitempty"`
	QueuedAt time.Time `json:",omitzero"`
	// Priority is PriorityHigh, PriorityUrgent or empty. Rank replaces QueuedAt in the order of the queue
	// once the priority has moved the pull request, and Overtaken counts the times that another has passed it.
	Priority  Priority  `json:",omitempty"`
	Rank      time.Time `json:",omitzero"`
	Overtaken int       `json:",omitempty"`
	Test      Test      `json:",omitzero"`
	// MergeSince is when the first merge request for this test was sent.
	MergeSince time.Time `json:",omitzero"`
	// Unsettled is the time until which an unanswered merge request may still take effect.
	Unsettled   time.Time `json:",omitzero"`
	MergeCommit string    `json:",omitempty"`
	// Mismatch is set if the queue merged the pull request and cannot confirm that the result is the tested tree.
	Mismatch bool `json:",omitempty"`

	// Commented is set once the pull request has a comment about the queue.
	Commented bool `json:",omitempty"`
	// Reported is set once the forge shows the final state.
	Reported  bool           `json:",omitempty"`
	UpdatedAt time.Time      `json:",omitzero"`
	Ended     ci.ClusterTime `json:",omitempty"`
}

// WithdrawnPrefix starts the Message of a pull request that a user took out of the queue.
const WithdrawnPrefix = "withdrawn by "

// Failed reports whether the queue removed the pull request without being asked to.
func (p *Pull) Failed() bool {
	return p.State == PullRemoved && !strings.HasPrefix(p.Message, WithdrawnPrefix)
}

// Test is one test of a pull request's head against a commit of its base branch, or against the test commit of the pull request ahead.
type Test struct {
	BaseCommit string
	Since      time.Time
	// Commit is the merge of the two. It is the head itself if that contains BaseCommit.
	Commit string `json:",omitempty"`
	// Started is set once Runs is complete.
	Started bool      `json:",omitempty"`
	Runs    []TestRun `json:",omitempty"`

	// Rebase is set if Commit has the tree of a rebase instead of a merge.
	Rebase bool `json:",omitempty"`
	// Parallel is set if the policies allowed other tests beside this one. Only then is Fork recorded.
	Parallel bool `json:",omitempty"`
	Fork     bool `json:",omitempty"`
	// Ahead lists the unmerged pull requests that BaseCommit contained. A test that has any is speculative.
	Ahead []int `json:",omitempty"`
	// Confirmed is a commit of the base branch that has the tree of BaseCommit, and on which a merge gives the tree of Commit.
	Confirmed string `json:",omitempty"`
	// Failure says why a speculative test failed. It counts only once the pull requests ahead have merged.
	Failure string `json:",omitempty"`
}

// Target returns the commit of the base branch for which the test's result holds.
func (t *Test) Target() string { return cmp.Or(t.Confirmed, t.BaseCommit) }

// AheadText returns Ahead as in "#1, #2".
func (t *Test) AheadText() string {
	names := make([]string, len(t.Ahead))
	for i, number := range t.Ahead {
		names[i] = "#" + strconv.Itoa(number)
	}
	return strings.Join(names, ", ")
}

// TestRun is the run of one workflow in a Test.
type TestRun struct {
	Tenant   ci.TenantID
	Workflow string
	Run      ci.RunID
}

// Before orders the queue: a pull request that is merging first, then the others by arrival and priority.
func (p *Pull) Before(other *Pull) bool {
	switch {
	case (p.State == PullMerging) != (other.State == PullMerging):
		return p.State == PullMerging
	case !p.rank().Equal(other.rank()):
		return p.rank().Before(other.rank())
	}
	return p.Number < other.Number
}

// Position returns the place in the base branch's queue, starting at 1, or 0 outside
// the queue. all holds the pull requests of the repository.
func (p *Pull) Position(all []*Pull) int {
	if !p.State.InQueue() {
		return 0
	}
	position := 1
	for _, other := range all {
		if other.Number != p.Number && other.Base == p.Base && other.State.InQueue() && other.Before(p) {
			position++
		}
	}
	return position
}
