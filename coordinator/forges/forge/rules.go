package forge

import "context"

// Rulesets reads the rulesets of a branch. GitHub implements it.
type Rulesets interface {
	// MergeObstacle says why the forge would refuse to merge a pull request with a method, which is
	// "merge", "squash" or "rebase". It returns "" if it knows no reason. It ignores required checks,
	// and the rulesets that Slipway's account may bypass.
	MergeObstacle(ctx context.Context, repo string, p PullRequest, method string) (string, error)
	// PushGuarded reports whether Slipway's account could make a push to a branch that the forge might refuse
	// to an ordinary writer. A ruleset that the account cannot bypass does not count, because the forge enforces it.
	PushGuarded(ctx context.Context, repo, branch string, deletes bool) (bool, error)
}
