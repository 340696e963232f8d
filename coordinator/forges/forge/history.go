package forge

import "context"

// MaxLog is the maximum number of commits in a Log. It is GitHub's limit for a comparison.
const MaxLog = 250

// History lists what a deployment would ship. Every implementation has it, plain git too.
type History interface {
	// Log lists the commits that head contains and base does not, newest first. With an empty
	// base it lists only head. If base no longer exists, it lists head and is Incomplete.
	Log(ctx context.Context, repo, base, head string) (Log, error)
	// AllFiles lists every path of a commit.
	AllFiles(ctx context.Context, repo, commit string) (Changes, error)
}

// Log is a range of commits.
type Log struct {
	Commits    []LogCommit
	Incomplete bool
}

// LogCommit is a commit with its parents and its author's identity.
type LogCommit struct {
	Commit
	Parents []string
	Email   string
	// Login is the forge's account for Email, if it has one.
	Login string
}
