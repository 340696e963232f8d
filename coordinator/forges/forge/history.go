package forge

// MaxLog is the maximum number of commits in a Log. It is GitHub's limit for a comparison.
const MaxLog = 250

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
