// Package forge defines what Slipway needs from a source code host, in terms that
// are the same for GitHub, Gitea and plain git. The implementations are the
// packages below this one; package drivers opens the one that a Config names.
//
// Every implementation is a Forge. GitHub and Gitea are also Hosted, and plain git
// is PlainGit. An interface outside those belongs to one forge, which its comment
// names: test for it with a type assertion.
//
// A repo argument is "owner/name" on a hosted forge and the clone URL for plain
// git. A commit argument is a full object name in lower-case hexadecimal. All
// methods are safe for concurrent use, follow paging, do not retry, and return
// errors that match one of the Err values of this package.
package forge

import (
	"context"
	"net/http"
	"time"
)

// Forge reads repositories.
type Forge interface {
	// Repository describes a repository.
	Repository(ctx context.Context, repo string) (Repository, error)
	// Refs lists all branches and tags, sorted by name. An empty repository has none.
	Refs(ctx context.Context, repo string) ([]Ref, error)
	// Commit returns the commit that rev currently names. rev is a full ref
	// ("refs/heads/main", "refs/tags/v1") or a full commit name. A short name is
	// refused because a tag could shadow a protected branch. A commit name can
	// resolve to a commit of a fork, so only a ref proves where a commit is from.
	Commit(ctx context.Context, repo, rev string) (Commit, error)
	// ListFiles lists the regular files directly in dir ("" is the root), sorted
	// by path. If the commit exists and dir does not, the list is empty.
	ListFiles(ctx context.Context, repo, commit, dir string) ([]File, error)
	// ReadFile reads a regular file. It returns ErrTooLarge for a file of more
	// than limit bytes, or of more than MaxFileSize.
	ReadFile(ctx context.Context, repo, commit, path string, limit int64) ([]byte, error)
	// Changes lists the paths that differ between two commits. The list may be
	// incomplete, for example after a force push.
	Changes(ctx context.Context, repo, base, head string) (Changes, error)
	// CloneCredentials returns credentials that can fetch the repository. Call it
	// shortly before the checkout, because they may expire.
	CloneCredentials(ctx context.Context, repo string) (Credentials, error)
	// Log lists the commits that head contains and base does not, newest first. With an empty
	// base it lists only head. If base no longer exists, it lists head and is Incomplete.
	Log(ctx context.Context, repo, base, head string) (Log, error)
	// AllFiles lists every path of a commit.
	AllFiles(ctx context.Context, repo, commit string) (Changes, error)
}

// Webhooks receives events. Use one URL and one secret for all repositories of a
// forge: a GitHub App has a single webhook, and only that one gets re-run requests.
type Webhooks interface {
	// ParseWebhook verifies the signature of the raw body, and only then parses
	// it. It returns ErrSignature or ErrInvalid, and sends no request. An
	// authentic event that Slipway has no use for has the kind EventOther.
	ParseWebhook(header http.Header, body []byte, secret string) (Event, error)
	// InstallWebhook makes the forge send the repository's events to url. It
	// updates or replaces an existing webhook with that URL, so only one remains.
	InstallWebhook(ctx context.Context, repo, url, secret string) error
	// RemoveWebhook removes the repository's webhooks with that URL, if any. The
	// webhook of a GitHub App stays, because it serves other repositories too.
	RemoveWebhook(ctx context.Context, repo, url string) error
}

// PullRequests reads pull requests.
type PullRequests interface {
	// OpenPullRequests lists the open pull requests, sorted by number.
	OpenPullRequests(ctx context.Context, repo string) ([]PullRequest, error)
	// PullRequest returns one pull request, open or not.
	PullRequest(ctx context.Context, repo string, number int) (PullRequest, error)
	// PullRequestChanges lists the paths that a pull request currently changes.
	PullRequestChanges(ctx context.Context, repo string, number int) (Changes, error)
	// MergedPullRequests lists the merged pull requests that were updated at or after since,
	// sorted by number. The merge and an edit of the description are updates.
	MergedPullRequests(ctx context.Context, repo string, since time.Time) ([]PullRequest, error)
}

// PullUpdates finds changed pull requests without listing all of them. GitHub implements it.
type PullUpdates interface {
	// UpdatedPullRequests lists the pull requests, open or not, that were updated at or
	// after since, sorted by number. A push and a review are updates; a status is not.
	UpdatedPullRequests(ctx context.Context, repo string, since time.Time) ([]PullRequest, error)
}

// RepositoryIDs finds a repository whose former name is gone or taken. Gitea implements it.
type RepositoryIDs interface {
	// RepositoryByID describes the repository with this Repository.ID.
	RepositoryByID(ctx context.Context, id int64) (Repository, error)
}

// PermissionCheck verifies Slipway's own access. GitHub implements it.
type PermissionCheck interface {
	// CheckPermissions returns ErrDenied, naming what is missing, unless Slipway can
	// read the repository and report on it.
	CheckPermissions(ctx context.Context, repo string) error
}

// Comments reads and writes the comments of pull requests.
type Comments interface {
	// RecentComments lists the comments on all pull requests that were created or
	// edited at or after since, sorted by ID. Forges keep times in whole seconds.
	RecentComments(ctx context.Context, repo string, since time.Time) ([]Comment, error)
	// Comment returns one comment on a pull request.
	Comment(ctx context.Context, repo string, id int64) (Comment, error)
	// UpsertComment makes body the text of Slipway's comment with this marker, and
	// creates the comment if there is none. The marker is a short name of letters,
	// digits and "._/:-" that the implementation hides in the text. A comment of
	// another author is never edited, even if it has the marker. The body is
	// Markdown of at most MaxTextSize bytes. The result is the comment's ID.
	UpsertComment(ctx context.Context, repo string, number int, marker, body string) (int64, error)
}

// Statuses reports results on commits.
type Statuses interface {
	// SetStatus makes status the commit's current status of that name. It writes
	// nothing if that is already so. Text that is too long for the forge is cut.
	SetStatus(ctx context.Context, repo, commit string, status Status) error
}

// Access answers questions about accounts.
type Access interface {
	// Self returns the account that Slipway acts as. It proves that the
	// configured credentials work.
	Self(ctx context.Context) (User, error)
	// Permission returns what a user may do in a repository. An unknown user has
	// PermissionNone. It returns ErrHidden if the forge does not reveal the answer.
	Permission(ctx context.Context, repo, login string) (Permission, error)
	// VerifyAdmin checks that token, a caller's own token for this forge,
	// administers the repository, and returns its owner. Otherwise it returns
	// ErrDenied, also if the token cannot see the repository.
	VerifyAdmin(ctx context.Context, repo, token string) (User, error)
}

// Hosted is a forge with a server API: GitHub or Gitea.
type Hosted interface {
	Forge
	Webhooks
	PullRequests
	PullHistory
	Merges
	Comments
	Statuses
	Releases
	Access
}

// PlainGit is the forge that runs git on this host.
type PlainGit interface {
	Forge
	Archiver
	Copier
	TreeReader
	TestMerger
	TreeComparer
}

// Limits that all implementations share, in bytes.
const (
	// MaxWebhookSize is the maximum size of a webhook body. It is GitHub's limit.
	MaxWebhookSize = 25 << 20
	// MaxFileSize is the maximum size of a file that ReadFile returns.
	MaxFileSize = 1 << 20
	// MaxTextSize is the maximum size of a comment or a summary. GitHub accepts
	// 65,535; the rest is reserved for the marker.
	MaxTextSize = 65000
)

// Kind names an implementation.
type Kind string

// The kinds of forge.
const (
	GitHub Kind = "github"
	Gitea  Kind = "gitea" // also Forgejo
	Git    Kind = "git"
)

// Config holds what an implementation needs to reach a forge. Token, AppKey and
// SSHKey are secrets.
type Config struct {
	Kind Kind
	// URL is the address of the web interface, such as https://gitea.example.com.
	// For GitHub it defaults to https://github.com. For plain git it is optional:
	// repositories that are not below it are refused, so that a tenant cannot
	// direct shared credentials to another server.
	URL string
	// Token is the access token of Slipway's account. For plain git it is the
	// HTTPS password, and optional.
	Token string
	// CACert holds PEM certificates that verify the server, for a private CA.
	CACert string

	// AppID and AppKey (PEM) identify a GitHub App, in place of Token.
	AppID  int64
	AppKey string

	// Username goes with Token for plain git. The default is "git".
	Username string
	// SSHKey is a private key for plain git. It requires KnownHosts.
	SSHKey     string
	KnownHosts string
	// CacheDir is where plain git keeps bare repositories. It is required there.
	CacheDir string
	// AllowLocal lets plain git read paths on the coordinator's host.
	AllowLocal bool
}
