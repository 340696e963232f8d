package ci

import (
	"slices"
	"strings"
)

// TryBranch is the branch of every run of `slipway try`. It is never the user's own, which may be one that deploys.
const TryBranch = "slipway-try"

// TryVariable is "true" in every step of a try. Workflows test act's variable to skip what must not happen on a developer's machine.
const TryVariable = "ACT"

// ReasonUntried is the reason of a step that a try has left out although it may be a test. The try is then incomplete.
const ReasonUntried Reason = "untried"

// Try describes the event that a run of `slipway try` imitates. The workflow sees that event,
// but the run has no Trigger: its files are a user's upload, so it proves nothing about a repository.
type Try struct {
	// Event is OnPullRequest or OnPush.
	Event TriggerEvent
	// BaseBranch is the branch that the pull request is for.
	BaseBranch string
	// NeedGitHub names the GitHub Actions jobs that need a service of GitHub, as in Repo.LeaveOut.
	NeedGitHub []string `json:",omitempty"`
	// MergeBase is the commit since which the pull request's files have changed.
	MergeBase string `json:",omitempty" level:"10" optional:"true"`
	// Untried has the native steps that are skipped with ReasonUntried.
	Untried []string `json:",omitempty" level:"10"`
	// Matrix has the values to which the user has narrowed a key.
	Matrix map[string][]string `json:",omitempty" level:"10"`
	// Secrets has all secrets and registry credentials that the run may read.
	Secrets []TrySecret `json:",omitempty" level:"10"`
}

// TrySecret is a secret that the user of a try has named.
type TrySecret struct {
	Name string
	// Value is sealed as the tenant's secret of that name would be. If it is nil, the run reads the tenant's.
	Value *Sealed `json:",omitempty"`
}

// Secret returns the entry for a name, or nil. Like GitHub, it ignores the case.
func (t *Try) Secret(name string) *TrySecret {
	i := slices.IndexFunc(t.Secrets, func(s TrySecret) bool { return strings.EqualFold(s.Name, name) })
	if i < 0 {
		return nil
	}
	return &t.Secrets[i]
}

// Excludes reports whether Matrix leaves out a combination. One without a key is not narrowed by that key.
func (t *Try) Excludes(combination map[string]string) bool {
	for key, value := range combination {
		wanted, narrowed := t.Matrix[strings.ToLower(key)]
		if narrowed && !slices.Contains(wanted, value) {
			return true
		}
	}
	return false
}

// HasOwnCredentials reports whether the run has credentials that its creator supplied, and that other members must not get.
func (r *Run) HasOwnCredentials() bool {
	supplied := func(s TrySecret) bool { return s.Value != nil }
	return r.RepoLogin != nil || r.Try != nil && slices.ContainsFunc(r.Try.Secrets, supplied)
}

// BranchCommit is a commit of a user's local branch.
type BranchCommit struct {
	SHA     string
	Parents []string
}

// MaxBranchCommits is how many commits of a local branch a request may list.
const MaxBranchCommits = 500
