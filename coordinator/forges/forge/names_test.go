package forge_test

import (
	"fmt"
	"net/url"
	"os/exec"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

func TestScopeFromURL(t *testing.T) {
	for address, want := range map[string]string{
		"https://github.com/Acme": "acme", "https://github.com/acme/": "acme", "https://github.com/orgs/acme": "acme",
		"https://github.com/acme/API": "acme/api", "git@github.com:acme/api.git": "acme/api",
		"https://github.com": "", "https://example.com/acme": "", "https://github.com/acme/api/actions": "", "acme": "",
	} {
		if got, ok := forge.ScopeFromURL("https://github.com", address); ok != (want != "") || (ok && string(got) != want) {
			t.Errorf("%s: got %q and %t, want %q", address, got, ok, want)
		}
	}
}

func TestRepoFromURL(t *testing.T) {
	for _, c := range []struct{ forge, address, want string }{
		{"https://github.com", "https://github.com/acme/api", "acme/api"},
		{"https://github.com/", "https://GitHub.com/acme/api.git/", "acme/api"},
		{"https://github.com", "git@github.com:acme/api.git", "acme/api"},
		{"https://example.com/git", "https://example.com/git/acme/api", "acme/api"},
		{"https://example.com:3000", "ssh://git@example.com:2222/acme/api.git", "acme/api"},
		{"https://example.com:3000", "https://example.com:4000/acme/api", ""},
		{"https://example.com/git", "https://example.com/acme/api", ""},
		{"https://github.com", "https://github.com.example.com/acme/api", ""},
		{"https://github.com", "https://github.com/acme/api/pull/1", ""},
		{"https://github.com", "https://github.com/acme/..", ""},
		{"https://github.com", "/acme/api", ""},
	} {
		if got, ok := forge.RepoFromURL(c.forge, c.address); got != c.want || ok != (c.want != "") {
			t.Errorf("RepoFromURL(%q, %q) = %q, %v; want %q", c.forge, c.address, got, ok, c.want)
		}
	}
}

func FuzzRepoFromURL(f *testing.F) {
	f.Add("https://github.com/acme/api.git")
	f.Add("git@github.com:acme/%2e%2e")
	f.Fuzz(func(t *testing.T, address string) {
		repo, ok := forge.RepoFromURL("https://github.com", address)
		if !ok {
			return
		}
		base := &url.URL{Scheme: "https", Host: "api.github.com"}
		if u, err := base.Parse("/repos/" + repo); err != nil || u.Path != "/repos/"+repo {
			t.Errorf("repository %q changes the meaning of a URL: %v, %v", repo, u, err)
		}
	})
}

func TestIsRefAgreesWithGit(t *testing.T) {
	git := needs.Program(t, "git")
	for _, name := range []string{
		"main", "a/b", "-x", "größe", "a#b%20", "$(id)", "@", "a..b", "a b", "a~1", "a^", "a:b", "a?", "a*", "a[", `a\b`,
		"a@{1}", ".a", "a/.b", "a.", "a.lock", "a.lock/b", "a//b", "a/", "", "a\nb", "a\x7f",
	} {
		ref := forge.BranchPrefix + name
		if want := exec.Command(git, "check-ref-format", ref).Run() == nil; forge.IsRef(ref) != want {
			t.Errorf("IsRef(%q) = %v, git says %v", ref, !want, want)
		}
	}
}

func TestRetryAtFindsWrappedLimit(t *testing.T) {
	until := time.Unix(1700000000, 0)
	err := fmt.Errorf("list refs: %w", &forge.RateLimitError{Until: until})
	if at, ok := forge.RetryAt(err); !ok || !at.Equal(until) || !forge.Temporary(err) {
		t.Errorf("RetryAt = %v, %v; Temporary = %v", at, ok, forge.Temporary(err))
	}
	if _, ok := forge.RetryAt(forge.ErrDenied); ok || forge.Temporary(forge.ErrDenied) {
		t.Error("a denial counts as temporary")
	}
}
