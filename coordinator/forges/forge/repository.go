package forge

import (
	"strconv"
	"time"
)

// Prefixes of full ref names.
const (
	BranchPrefix = "refs/heads/"
	TagPrefix    = "refs/tags/"
)

// Repository describes a repository.
type Repository struct {
	// ID survives a rename, and differs for a new repository of the same name.
	// It is zero for plain git.
	ID int64
	// Name is the repo argument in the forge's own spelling. Hosted forges ignore
	// case in names, so store this one: events carry it.
	Name string
	// DefaultBranch is a short name, such as "main".
	DefaultBranch string
	// CloneURL contains no credentials.
	CloneURL string
	// WebURL is empty for plain git.
	WebURL string
	// Private reports whether a clone needs credentials. Plain git assumes so if
	// credentials are configured.
	Private bool
}

// Ref is a branch or a tag.
type Ref struct {
	// Name is the full name, such as "refs/heads/main".
	Name string
	// Commit is the head. For an annotated tag it is the commit, not the tag object.
	Commit string
}

// Commit describes a commit. Its author chooses Message, Author and Time freely.
type Commit struct {
	SHA     string
	Message string
	Author  string
	// Time is the committer's date.
	Time time.Time
}

// File is a regular file in a commit.
type File struct {
	// Path is relative to the root of the repository.
	Path string
	Size int64
}

// Changes lists changed files.
type Changes struct {
	// Paths is sorted. A renamed file appears under both names.
	Paths []string
	// Incomplete reports that other paths may have changed too. A path filter
	// must then count as matched.
	Incomplete bool
}

// Credentials give access to a repository's CloneURL: a Username with a Password,
// an SSHKey with KnownHosts, or nothing.
type Credentials struct {
	Username   string
	Password   string
	SSHKey     string
	KnownHosts string
	// Expires is zero for credentials that do not expire.
	Expires time.Time
	// Scoped reports that the credentials can only read this one repository, as a
	// GitHub App's do. Otherwise they are the configured credentials themselves,
	// and a step must never see them.
	Scoped bool
}

// User is an account on a forge.
type User struct {
	ID    int64
	Login string
	// Bot reports that the forge marks the account as automated.
	Bot bool
}

// Permission is a user's level of access to a repository. Each level includes
// the lower ones, so compare with >=.
type Permission int

// The levels of access.
const (
	PermissionNone Permission = iota
	PermissionRead
	PermissionWrite
	PermissionAdmin
)

func (p Permission) String() string {
	switch p {
	case PermissionRead:
		return "read"
	case PermissionWrite:
		return "write"
	case PermissionAdmin:
		return "admin"
	default:
		return "none"
	}
}

// PullRequest describes a pull request.
type PullRequest struct {
	Number int
	Title  string
	// Body is the description, in Markdown.
	Body   string
	Author User
	WebURL string
	Open   bool
	Merged bool
	Draft  bool
	// Fork reports that the head is not a branch of the base repository. That
	// includes a fork that was deleted.
	Fork bool
	// HeadRepo is empty if the fork was deleted.
	HeadRepo string
	// HeadBranch and BaseBranch are short names.
	HeadBranch string
	HeadCommit string
	BaseBranch string
	BaseCommit string
	Created    time.Time
	Updated    time.Time
	// MergeCommit is the commit of the base branch that the merge produced. It is empty unless Merged is set.
	MergeCommit string
	// MergedAt is zero unless Merged is set.
	MergedAt time.Time
	Labels   []string
}

// Ref returns the ref of the base repository that holds the head commit. It works
// for forks too, so a checkout needs no access to the fork.
func (p PullRequest) Ref() string { return "refs/pull/" + strconv.Itoa(p.Number) + "/head" }

// Comment is a comment in the conversation of a pull request.
type Comment struct {
	ID int64
	// Number is the number of the pull request.
	Number  int
	Author  User
	Body    string
	WebURL  string
	Created time.Time
	// Edited reports that the comment changed after the second of its creation.
	// Maintainers can edit other users' comments, so the text may not be Author's.
	Edited bool
}
