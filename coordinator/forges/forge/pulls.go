package forge

import "context"

// BranchCleanup deletes the branches of merged pull requests. Gitea implements it. GitHub applies
// its own setting after each merge, and closes stacked pull requests if a client deletes their base.
type BranchCleanup interface {
	// DeleteMergedBranch deletes the head branch of a merged pull request if the repository's settings ask for that.
	// It keeps a fork's branch, a protected one, one that is no longer at p.HeadCommit and the head of an open pull request.
	// Pull requests into the branch are first retargeted to p.BaseBranch. It is idempotent.
	DeleteMergedBranch(ctx context.Context, repo string, p PullRequest) error
}
