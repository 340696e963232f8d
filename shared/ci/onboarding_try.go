package ci

// TryBranch is the branch of every run of `slipway try`. It is never the user's own, which may be one that deploys.
const TryBranch = "slipway-try"

// Try describes the event that a run of `slipway try` imitates. The workflow sees that event,
// but the run has no Trigger: its files are a user's upload, so it proves nothing about a repository.
type Try struct {
	// Event is OnPullRequest or OnPush.
	Event TriggerEvent
	// BaseBranch is the repository's default branch.
	BaseBranch string
	// NeedGitHub names the GitHub Actions jobs that need a service of GitHub, as in Repo.LeaveOut.
	NeedGitHub []string `json:",omitempty"`
}
