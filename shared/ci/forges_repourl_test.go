package ci

import (
	"strings"
	"testing"
)

func TestSplitRepoLogin(t *testing.T) {
	t.Parallel()
	token := strings.Repeat("t", 40)
	for _, c := range []struct{ in, url, login string }{
		{"https://ann:p%40ss@example.com/a.git", "https://example.com/a.git", "ann:p%40ss"},
		{"https://ann:p@ss@example.com/a@b", "https://example.com/a@b", "ann:p@ss"},
		{"https://" + token + "@example.com/a", "https://example.com/a", token},
		{"ssh://git:pass@example.com/a", "ssh://git@example.com/a", "git:pass"},
		{"https://ann@example.com/a", "https://ann@example.com/a", ""},
		{"ssh://" + token + "@example.com/a", "ssh://" + token + "@example.com/a", ""},
		{"git@example.com:a/b.git", "git@example.com:a/b.git", ""},
		{"/srv/a:b@c", "/srv/a:b@c", ""},
	} {
		if url, login := SplitRepoLogin(c.in); url != c.url || login != c.login {
			t.Errorf("SplitRepoLogin(%q) = %q, %q; want %q, %q", c.in, url, login, c.url, c.login)
		}
	}
}

func TestRepoHasPrefix(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		repo, prefix string
		want         bool
	}{
		{"https://example.com/acme/api.git", "https://example.com/acme/", true},
		{"https://ann@EXAMPLE.com:443/acme/api", "https://example.com/acme/api.git", true},
		{"https://example.com/acme/api", "https://example.com", true},
		{"git@example.com:acme/api.git", "ssh://git@example.com:22/acme", true},
		{"https://example.com/acme-labs/api", "https://example.com/acme", false},
		{"https://example.com.evil.test/acme", "https://example.com", false},
		{"https://example.com@evil.test/acme", "https://example.com", false},
		{"https://evil.test#@example.com/acme", "https://example.com", false},
		{"http://example.com/acme/api", "https://example.com", false},
		{"https://example.com:8443/acme", "https://example.com", false},
		{"https://example.com/acme/../other", "https://example.com/acme", false},
		{"https://example.com/acme/%2e%2E/other", "https://example.com/acme", false},
		{"/srv/git/api", "/srv/git", false},
	} {
		if got := RepoHasPrefix(c.repo, c.prefix); got != c.want {
			t.Errorf("RepoHasPrefix(%q, %q) = %v", c.repo, c.prefix, got)
		}
	}
}

func FuzzSplitRepoLogin(f *testing.F) {
	f.Add("https://ann:pass@example.com/a")
	f.Add("ssh://git:pass@example.com/a")
	f.Fuzz(func(t *testing.T, repo string) {
		url, _ := SplitRepoLogin(repo)
		if _, login := SplitRepoLogin(url); login != "" {
			t.Errorf("%q still holds the login %q", url, login)
		}
	})
}
