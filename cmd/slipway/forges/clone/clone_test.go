package clone

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestLinks(t *testing.T) {
	t.Parallel()
	all := []*pb.Repo{
		{Id: "shop", Url: "https://github.com/Acme/shop.git"},
		{Id: "mirror", Url: "https://git.example.com/acme/shop"},
		{Id: "fork", Url: "https://github.com/dev/shop"},
		{Id: "subpath", Url: "http://forge.example.com:3000/gitea/acme/blog.git"},
		{Id: "root", Url: "https://github.com/acme/mono"},
		{Id: "api", Url: "https://github.com/acme/mono", Path: "apps/api"},
		{Id: "api2", Url: "https://github.com/acme/mono", Path: "apps/api2"},
		{Id: "web", Url: "https://github.com/acme/parts", Path: "web"},
		{Id: "local", Url: "/srv/git/tool"},
	}
	for name, tt := range map[string]struct {
		remotes   []string
		dir       string
		wantLinks []string
	}{
		"HTTPS with a password":      {[]string{"https://x:secret@github.com/acme/shop/"}, "", []string{"shop"}},
		"SSH":                        {[]string{"git@github.com:acme/shop.git"}, "src", []string{"shop"}},
		"SSH on another port":        {[]string{"ssh://git@git.example.com:2222/acme/shop.git"}, "", []string{"mirror"}},
		"an SSH host alias":          {[]string{"git@work:dev/shop.git"}, "", []string{"fork"}},
		"a forge below a path":       {[]string{"git@forge.example.com:acme/blog.git"}, "", []string{"subpath"}},
		"a fork that is not linked":  {[]string{"git@github.com:other/shop", "https://github.com/acme/shop"}, "", []string{"shop"}},
		"a linked fork":              {[]string{"git@github.com:dev/shop", "https://github.com/acme/shop"}, "", []string{"shop", "fork"}},
		"the same name elsewhere":    {[]string{"https://gitlab.com/acme/shop"}, "", nil},
		"another server on the host": {[]string{"http://forge.example.com:4000/gitea/acme/blog"}, "", nil},
		"a longer name":              {[]string{"git@github.com:acme/shop2", "git@github.com:me/shop"}, "", nil},
		"a monorepo's root":          {[]string{"git@github.com:acme/mono"}, "", []string{"root", "api", "api2"}},
		"inside a linked directory":  {[]string{"git@github.com:acme/mono"}, "apps/api/cmd", []string{"api"}},
		"beside linked directories":  {[]string{"git@github.com:acme/mono"}, "docs", []string{"root"}},
		"outside of all of them":     {[]string{"git@github.com:acme/parts"}, "docs", []string{"web"}},
		"a relative path":            {[]string{"../git/tool/.git"}, "", []string{"local"}},
		"no remote":                  {nil, "", nil},
	} {
		var got []string
		for _, link := range (&Clone{Root: "/srv/work", Dir: tt.dir, addresses: tt.remotes}).Links(all) {
			got = append(got, link.GetId())
		}
		if !slices.Equal(got, tt.wantLinks) {
			t.Errorf("%s: got %v, want %v", name, got, tt.wantLinks)
		}
	}
}

func TestHere(t *testing.T) {
	top := t.TempDir()
	t.Setenv("GIT_CEILING_DIRECTORIES", filepath.Dir(top))
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Chdir(top)
	git := func(args ...string) string {
		t.Helper()
		out, err := worktree.Git(t.Context(), ".", append([]string{"-c", "user.name=t", "-c", "user.email=t@example.com"}, args...)...)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	if c := Here(t.Context()); c != nil {
		t.Fatalf("outside of a repository: %+v", c)
	}
	if _, err := Commit(t.Context(), "HEAD"); err == nil {
		t.Error("HEAD has a commit outside of a repository")
	}
	git("init", "-q", "-b", "main", "first clone")
	t.Chdir("first clone")
	if c := Here(t.Context()); c.Branch != "main" || c.Commit != "" {
		t.Errorf("before the first commit: %+v", c)
	}
	git("commit", "-q", "--allow-empty", "-m", "one")
	git("tag", "main") // a tag of the same name must not change the branch's
	git("remote", "add", "upstream", "gh:acme/shop")
	git("config", "url.https://github.com/.insteadOf", "gh:")
	git("config", "branch.main.merge", "refs/heads/trunk")
	head := git("rev-parse", "HEAD")
	if c := Here(t.Context()); c.Branch != "main" || c.Upstream != "trunk" || !c.Has("https://github.com/acme/shop.git") || c.Has("") {
		t.Errorf("on a branch: %+v", c)
	}

	git("worktree", "add", "-q", "--detach", "../second")
	if err := os.MkdirAll("../second/a/b", 0o755); err != nil {
		t.Fatal(err)
	}
	t.Chdir("../second/a/b")
	if c := Here(t.Context()); c.Branch != "" || c.Commit != head || c.Dir != "a/b" || !c.Has(filepath.Join(top, "first clone")) {
		t.Errorf("in a detached worktree: %+v", c)
	}
	for revision, want := range map[string]string{"HEAD": head, "abc123": "abc123", "": "", "--all": "", "nosuch": ""} {
		if got, _ := Commit(t.Context(), revision); got != want {
			t.Errorf("Commit(%q) = %q, want %q", revision, got, want)
		}
	}
}

func TestRefsAt(t *testing.T) {
	top := t.TempDir()
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Chdir(top)
	for _, args := range [][]string{
		{"init", "-q", "-b", "main"},
		{"commit", "-q", "--allow-empty", "-m", "one"},
		{"remote", "add", "origin", "git@github.com:acme/shop.git"},
		{"remote", "add", "fork", "https://github.com/dev/shop"},
		{"update-ref", "refs/remotes/origin/old", "HEAD"},
		{"commit", "-q", "--allow-empty", "-m", "two"},
		{"update-ref", "refs/remotes/origin/release/1", "HEAD"},
		{"update-ref", "refs/remotes/origin/HEAD", "HEAD"},
		{"update-ref", "refs/remotes/fork/fix", "HEAD"},
		{"tag", "-m", "annotated", "v1"},
	} {
		_, err := worktree.Git(t.Context(), ".", append([]string{"-c", "user.name=t", "-c", "user.email=t@example.com"}, args...)...)
		if err != nil {
			t.Fatal(err)
		}
	}
	c := Here(t.Context())
	for repository, want := range map[string][]string{
		"https://github.com/acme/shop": {"refs/heads/release/1", "refs/tags/v1"},
		"https://github.com/dev/shop":  {"refs/heads/fix", "refs/tags/v1"},
		top:                            {"refs/heads/main", "refs/tags/v1"},
	} {
		got := c.RefsAt(t.Context(), repository, c.Commit[:8])
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", repository, got, want)
		}
	}
	got := c.RefsAt(t.Context(), top, "0123456789abcdef")
	if len(got) > 0 {
		t.Errorf("an unknown commit has the refs %v", got)
	}
}
