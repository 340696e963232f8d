package forge

import (
	"context"
	"errors"
	"time"
)

// Merges reads reviews and merges pull requests.
type Merges interface {
	// Reviews lists the submitted reviews that approve or request changes, oldest first.
	Reviews(ctx context.Context, repo string, number int) ([]Review, error)
	// Contributors lists the logins of the accounts that the commits of a pull request
	// name as author or committer, sorted. It returns ErrTooLarge if the forge omits commits.
	Contributors(ctx context.Context, repo string, number int) ([]string, error)
	// TeamMember reports whether a user is in a team, which is named "ORG/TEAM".
	TeamMember(ctx context.Context, repo, team, login string) (bool, error)
	// CommitStates returns the current state of each status and check of a commit, by
	// name: StatePending, StateSuccess or StateFailure.
	CommitStates(ctx context.Context, repo, commit string) (map[string]State, error)
	// PushCredentials returns credentials that can push to the repository.
	PushCredentials(ctx context.Context, repo string) (Credentials, error)
	// Merge merges a pull request if its head is still head. The forge's own branch
	// protection applies. A pull request that is already merged is not merged again;
	// the call may or may not fail. Any error other than ErrUnavailable means that this
	// call merged nothing.
	Merge(ctx context.Context, repo string, number int, head string, squash bool) error
	// Squash is Merge for a squash commit with this subject and body.
	Squash(ctx context.Context, repo string, number int, head, subject, body string) error
	// Rebase is Merge by replaying the commits onto the base branch, without a merge commit.
	Rebase(ctx context.Context, repo string, number int, head string) error
	// Outdated reports whether the branch protection rule "require branches to be up to date"
	// applies to a pull request that lacks commits of its base branch.
	Outdated(ctx context.Context, repo string, p PullRequest) (bool, error)
}

// PullHistory reads what happened to a pull request, also while Slipway was not running.
type PullHistory interface {
	// Retargets returns when the base branch was changed, oldest first and in whole seconds.
	Retargets(ctx context.Context, repo string, number int) ([]time.Time, error)
	// Pushers lists the logins that the forge remembers pushing to the pull request's branch, sorted.
	Pushers(ctx context.Context, repo string, p PullRequest) ([]string, error)
	// PushedBefore reports whether p.HeadCommit has been the head since before a comment was written.
	// It is false if the forge's records do not show that.
	PushedBefore(ctx context.Context, repo string, p PullRequest, c Comment) (bool, error)
}

// ConflictCheck reads the result of the forge's own check for conflicts. Gitea implements it,
// because its check finds conflicts where git finds none, for example in a renamed file.
type ConflictCheck interface {
	// Mergeable reports whether the check has finished and found no conflict.
	Mergeable(ctx context.Context, repo string, number int) (bool, error)
}

// ActionReviewed is the Action of an EventPullRequest for a submitted or dismissed review.
const ActionReviewed = "reviewed"

// Review is a user's decision about one commit of a pull request.
type Review struct {
	Author User
	Commit string
	// Approved is false for a change request. It has no meaning if Dismissed is set.
	Approved  bool
	Dismissed bool
	// Submitted is in whole seconds. Gitea gives the time at which the review was begun.
	Submitted time.Time
}

// TestMerger builds merge commits without changing a branch.
type TestMerger interface {
	// TestMerge merges two commits of a repository and pushes the result to m.Ref. If
	// m.Head contains m.Base, it returns m.Head and pushes nothing. The same input gives
	// the same commit. It returns ErrConflict if git cannot merge them.
	TestMerge(ctx context.Context, repo string, m TestMerge) (commit string, err error)
}

// TestMerge describes a merge commit.
type TestMerge struct {
	Base, Head string
	// Ref is below refs/slipway/, so that the push starts no workflows. It is overwritten.
	Ref     string
	Message string
	Time    time.Time
	// Rebase gives the commit the tree that results from replaying the commits of Head onto Base.
	Rebase bool
}

// TreeComparer compares the contents of commits.
type TreeComparer interface {
	// SameTree reports whether two commits have the same tree.
	SameTree(ctx context.Context, repo, a, b string) (bool, error)
	// MergesTo reports whether m would give the tree of commit. A conflict gives none. It pushes nothing.
	MergesTo(ctx context.Context, repo string, m TestMerge, commit string) (bool, error)
}

// ErrConflict means that two commits cannot be merged.
var ErrConflict = errors.New("merge conflict")
