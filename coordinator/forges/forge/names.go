package forge

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

var (
	commitName  = lazyregexp.New(`^([0-9a-f]{40}|[0-9a-f]{64})$`)
	nameSegment = lazyregexp.New(`^[A-Za-z0-9_.-]{1,100}$`)
)

// IsCommit reports whether s is a full SHA-1 or SHA-256 object name.
func IsCommit(s string) bool { return commitName.MatchString(s) }

// IsRef reports whether s is a full ref name that git-check-ref-format(1) accepts.
// Such a name contains nothing that git reads as an option or a revision operator.
func IsRef(s string) bool {
	if !strings.HasPrefix(s, "refs/") || len(s) > 1024 || strings.HasSuffix(s, ".") ||
		strings.Contains(s, "..") || strings.Contains(s, "@{") ||
		strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r == 0x7f || strings.ContainsRune(`~^:?*[\`, r) }) {
		return false
	}
	for part := range strings.SplitSeq(s, "/") {
		if part == "" || part[0] == '.' || strings.HasSuffix(part, ".lock") {
			return false
		}
	}
	return true
}

// SplitRepo splits "owner/name". It refuses anything that could change the
// meaning of a URL built from the parts.
func SplitRepo(repo string) (owner, name string, err error) {
	owner, name, _ = strings.Cut(repo, "/")
	for _, part := range []string{owner, name} {
		if !nameSegment.MatchString(part) || part == "." || part == ".." {
			return "", "", fmt.Errorf("%w: repository %q is not of the form OWNER/NAME", ErrInvalid, repo)
		}
	}
	return owner, name, nil
}

// ScopeFromURL is RepoFromURL that also accepts the web address of an organization.
func ScopeFromURL(forgeURL, address string) (ci.RunnerScope, bool) {
	if repo, ok := RepoFromURL(forgeURL, address); ok {
		// GitHub also shows an organization at /orgs/NAME, and Gitea at /org/NAME. No account can have these names.
		owner, name, _ := strings.Cut(strings.ToLower(repo), "/")
		if owner == "orgs" || owner == "org" {
			return ci.RunnerScope(name), true
		}
		return ci.RunnerScope(owner + "/" + name), true
	}
	repo, ok := RepoFromURL(forgeURL, strings.TrimRight(address, "/")+"/any")
	owner, _, _ := strings.Cut(strings.ToLower(repo), "/")
	return ci.RunnerScope(owner), ok
}

// RepoFromURL returns the "owner/name" that address refers to on the hosted forge
// at forgeURL. It accepts the repository's web address and its HTTP, ssh:// and
// scp-style clone URLs. It returns false for an address on another server.
func RepoFromURL(forgeURL, address string) (string, bool) {
	base, err := url.Parse(forgeURL)
	if err != nil || base.Host == "" {
		return "", false
	}
	if host, path, ok := strings.Cut(address, ":"); ok && !strings.HasPrefix(path, "//") {
		address = "ssh://" + host + "/" + strings.TrimPrefix(path, "/")
	}
	u, err := url.Parse(address)
	if err != nil {
		return "", false
	}
	path, ok := u.Path, false
	switch u.Scheme {
	case "http", "https":
		path, ok = strings.CutPrefix(path, strings.TrimRight(base.Path, "/")+"/")
		ok = ok && strings.EqualFold(u.Host, base.Host)
	case "ssh":
		ok = strings.EqualFold(u.Hostname(), base.Hostname())
	}
	repo := strings.TrimSuffix(strings.Trim(path, "/"), ".git")
	if _, _, err := SplitRepo(repo); !ok || err != nil {
		return "", false
	}
	return repo, true
}
