package forgetest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// The accounts that every Host has, besides BotLogin. The names say what they may
// do in the repositories that CreateRepo creates.
const (
	Owner    = "owner"
	Writer   = "writer"
	Reader   = "reader"
	Outsider = "outsider"
)

// Host is a running hosted forge as its users see it. A test written against it
// runs on Gitea and on the GitHub double. The methods fail the test on any error.
type Host interface {
	// Config returns the configuration with which Slipway reaches the forge.
	Config() forge.Config
	// Token returns a user's access token.
	Token(login string) string
	// CreateRepo creates an empty private repository of Owner with the default
	// branch "main", which Slipway administers. It returns "owner/name".
	CreateRepo(t testing.TB, name string) string
	// Fork forks a repository for a user, and returns the fork's "owner/name".
	Fork(t testing.TB, repo, login string) string
	// GitURL returns a clone URL that contains the user's credentials.
	GitURL(repo, login string) string
	// OpenPullRequest opens a pull request from a branch of headRepo into main.
	OpenPullRequest(t testing.TB, repo, login, headRepo, branch, title string) int
	// ClosePullRequest closes a pull request as Owner.
	ClosePullRequest(t testing.TB, repo string, number int)
	// Review approves a commit of a pull request or requests changes, and returns the review's ID.
	Review(t testing.TB, repo string, number int, login, commit string, approve bool) int64
	// DismissReview dismisses a review as Owner.
	DismissReview(t testing.TB, repo string, number int, id int64)
	// CreateTeam creates a new organization with one team, named "org/team".
	CreateTeam(t testing.TB, team string, members ...string)
	// OpenIssue opens an issue as Owner.
	OpenIssue(t testing.TB, repo string) int
	// AddComment comments on a pull request or an issue.
	AddComment(t testing.TB, repo string, number int, login, body string) int64
	// EditComment edits a comment as Owner.
	EditComment(t testing.TB, repo string, id int64, body string)
	// Comments returns the ID, author and text of each comment, oldest first.
	Comments(t testing.TB, repo string, number int) []forge.Comment
	// Statuses returns every write of a status or check on a commit, oldest first.
	Statuses(t testing.TB, repo, commit string) []Reported
	// Hooks returns the URLs that get the repository's events.
	Hooks(t testing.TB, repo string) []string
}

// BranchHost is a Host that can also change what a pull request merges into.
type BranchHost interface {
	Host
	// Retarget changes the base branch of a pull request as Owner.
	Retarget(t testing.TB, repo string, number int, base string)
	// RequireUpToDate lets only pull requests that contain the head of main merge into it.
	RequireUpToDate(t testing.TB, repo string)
}

// Reported is a status or a check as the forge shows it.
type Reported struct {
	Name string
	// State is that of a commit status: pending, success, failure or error.
	State       string
	Description string
	URL         string
}

// Clone is a developer's working copy. Its methods fail the test on any error.
type Clone struct {
	Dir string
	t   testing.TB
	git string
}

// NewClone returns an empty repository on branch main, with url as "origin".
func NewClone(t testing.TB, url string) *Clone {
	t.Helper()
	c := &Clone{Dir: t.TempDir(), t: t, git: needs.Program(t, "git")}
	c.Git("init", "--quiet", "--initial-branch=main")
	c.Git("remote", "add", "origin", url)
	return c
}

// Git runs git without the host's configuration, and returns its trimmed output.
func (c *Clone) Git(args ...string) string {
	c.t.Helper()
	out, err := c.TryGit(args...)
	if err != nil {
		c.t.Fatalf("git %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// TryGit is Git for a command that may fail.
func (c *Clone) TryGit(args ...string) (string, error) {
	cmd := exec.Command(c.git, args...)
	cmd.Dir = c.Dir
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=/dev/null", "GIT_TERMINAL_PROMPT=0",
		"GIT_AUTHOR_NAME=Developer", "GIT_AUTHOR_EMAIL=developer@example.com",
		"GIT_COMMITTER_NAME=Developer", "GIT_COMMITTER_EMAIL=developer@example.com",
	}
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// Commit writes files, commits all changes and returns the commit. An empty content
// deletes the file.
func (c *Clone) Commit(message string, files map[string]string) string {
	c.t.Helper()
	for name, content := range files {
		path := filepath.Join(c.Dir, name)
		err := os.MkdirAll(filepath.Dir(path), 0o755)
		if content == "" {
			err = os.Remove(path)
		} else if err == nil {
			err = os.WriteFile(path, []byte(content), 0o644)
		}
		if err != nil {
			c.t.Fatal(err)
		}
	}
	c.Git("add", "--all")
	c.Git("commit", "--quiet", "--allow-empty", "--message", message)
	return c.Git("rev-parse", "HEAD")
}

// Push pushes refspecs to origin, with force.
func (c *Clone) Push(refspecs ...string) {
	c.t.Helper()
	c.Git(append([]string{"push", "--quiet", "--force", "origin"}, refspecs...)...)
}
