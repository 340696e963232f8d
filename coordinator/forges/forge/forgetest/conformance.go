package forgetest

import (
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

const (
	// oddBranch is valid for git, and has characters that are special in URLs and shells.
	oddBranch = "fix/größe#1%20+$(id)&x"
	oddFile   = "docs/a b#c%41?größe.txt"
	noCommit  = "0123456789012345678901234567890123456789"
)

// Conformance checks the contract of forge.Forge. repo is an empty repository with
// the default branch "main" that pushURL can push to, and missing does not exist.
func Conformance(t *testing.T, f forge.Forge, repo, pushURL, missing string) {
	ctx := t.Context()
	refs, err := f.Refs(ctx, repo)
	equal(t, "refs of an empty repository", err, refs, nil)

	work := NewClone(t, pushURL)
	if err := os.MkdirAll(filepath.Join(work.Dir, "ci"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("a.yaml", filepath.Join(work.Dir, "ci/link.yaml")); err != nil {
		t.Fatal(err)
	}
	first := work.Commit("Add files", map[string]string{
		"ci/a.yaml": "a: 1\n", "ci/b.yaml": "b: 22\n", "ci/c.yaml": "\x00\xff\r\n", "ci/deep/d.yaml": "d\n",
		"README": "read me\n", oddFile: "odd\n", "old/name.go": "package renamed\n", "swap": "a file\n",
		"big": strings.Repeat("x", forge.MaxFileSize+1), "max": strings.Repeat("x", forge.MaxFileSize),
	})
	work.Git("rm", "--quiet", "swap")
	second := work.Commit("Change files\n\nWith a body.", map[string]string{
		"ci/a.yaml": "a: 2\n", "README": "", "old/name.go": "", "new/name.go": "package renamed\n", "swap/now": "a directory\n",
	})
	work.Git("tag", "--annotate", "--message=Release", "v1", first)
	work.Git("tag", "main", first) // a tag with the name of a branch
	work.Git("tag", "refs/heads/ghost", first)
	work.Push("refs/heads/main")
	work.Push(first+":refs/heads/"+oddBranch, first+":refs/heads/main-2", "--tags")

	t.Run("repository", func(t *testing.T) {
		r, err := f.Repository(ctx, repo)
		equal(t, "name and default branch", err, []string{r.Name, r.DefaultBranch}, []string{repo, "main"})
		credentials, err := f.CloneCredentials(ctx, repo)
		equal(t, "private", err, r.Private, credentials != forge.Credentials{})
		if credentials.SSHKey == "" {
			work.Git("ls-remote", withCredentials(t, r.CloneURL, credentials))
		}
		_, err = f.Repository(ctx, missing)
		is(t, "missing repository", err, forge.ErrNotFound)
		_, err = f.Refs(ctx, missing)
		is(t, "refs of a missing repository", err, forge.ErrNotFound)
	})
	t.Run("refs", func(t *testing.T) {
		refs, err := f.Refs(ctx, repo)
		equal(t, "refs", err, refs, []forge.Ref{
			{Name: "refs/heads/" + oddBranch, Commit: first},
			{Name: "refs/heads/main", Commit: second},
			{Name: "refs/heads/main-2", Commit: first},
			{Name: "refs/tags/main", Commit: first},
			{Name: "refs/tags/refs/heads/ghost", Commit: first},
			{Name: "refs/tags/v1", Commit: first},
		})
		for _, ref := range append(refs, forge.Ref{Name: first, Commit: first}) {
			commit, err := f.Commit(ctx, repo, ref.Name)
			equal(t, "commit of "+ref.Name, err, commit.SHA, ref.Commit)
		}
		commit, err := f.Commit(ctx, repo, second)
		equal(t, "commit", err, commit, forge.Commit{SHA: second, Message: "Change files\n\nWith a body.", Author: "Developer", Time: time.Now()})
		for _, rev := range []string{"refs/heads/mai", "refs/heads/fix", "refs/heads/ghost", "refs/heads/v1", noCommit} {
			_, err = f.Commit(ctx, repo, rev)
			is(t, "commit of "+rev, err, forge.ErrNotFound)
		}
		for _, rev := range []string{"", "main", "HEAD", first[:12], "--all", "refs/heads/main~1", "refs/heads/../tags/v1", "refs/heads/*"} {
			_, err = f.Commit(ctx, repo, rev)
			is(t, "commit of "+rev, err, forge.ErrInvalid)
		}
	})
	t.Run("files", func(t *testing.T) { checkFiles(t, f, repo, first, second) })
	t.Run("history", func(t *testing.T) { checkHistory(t, f, repo, first, second) })
	t.Run("changes", func(t *testing.T) {
		changes, err := f.Changes(ctx, repo, first, second)
		equal(t, "changes", err, changes, forge.Changes{Paths: []string{"README", "ci/a.yaml", "new/name.go", "old/name.go", "swap", "swap/now"}})
		backward, err := f.Changes(ctx, repo, second, first)
		if err != nil || !backward.Incomplete {
			equal(t, "changes of a forced push", err, backward, changes)
		}
		changes, err = f.Changes(ctx, repo, first, first)
		equal(t, "no changes", err, changes, forge.Changes{})
		changes, err = f.Changes(ctx, repo, noCommit, second)
		equal(t, "changes since a pruned commit", err, changes, forge.Changes{Incomplete: true})
		_, err = f.Changes(ctx, repo, first, noCommit)
		is(t, "changes up to a missing commit", err, forge.ErrNotFound)
		_, err = f.Changes(ctx, repo, "--output=x", second)
		is(t, "changes since an option", err, forge.ErrInvalid)
	})
	t.Run("moved and deleted refs", func(t *testing.T) {
		third := work.Commit("Add a file", map[string]string{"late": "late\n"})
		work.Push("refs/heads/main", ":refs/heads/main-2")
		content, err := f.ReadFile(ctx, repo, third, "late", 100)
		equal(t, "file of a commit that no call has listed", err, string(content), "late\n")
		commit, err := f.Commit(ctx, repo, "refs/heads/main")
		equal(t, "moved branch", err, commit.SHA, third)
		_, err = f.Commit(ctx, repo, "refs/heads/main-2")
		is(t, "deleted branch", err, forge.ErrNotFound)
	})
}

func checkFiles(t *testing.T, f forge.Forge, repo, first, second string) {
	ctx := t.Context()
	for dir, want := range map[string][]forge.File{
		"ci":       {{Path: "ci/a.yaml", Size: 5}, {Path: "ci/b.yaml", Size: 6}, {Path: "ci/c.yaml", Size: 4}},
		"ci/deep/": {{Path: "ci/deep/d.yaml", Size: 2}},
		"docs":     {{Path: oddFile, Size: 4}},
		"":         {{Path: "big", Size: forge.MaxFileSize + 1}, {Path: "max", Size: forge.MaxFileSize}},
		"nothing":  nil, "c*": nil, "ci/a.yaml": nil, "ci/a.yaml/below": nil, ":(top)ci": nil,
	} {
		files, err := f.ListFiles(ctx, repo, second, dir)
		equal(t, "files in "+dir, err, files, want)
	}
	_, err := f.ListFiles(ctx, repo, noCommit, "ci")
	is(t, "files of a missing commit", err, forge.ErrNotFound)
	_, err = f.ListFiles(ctx, repo, "refs/heads/main", "ci")
	is(t, "files of a ref", err, forge.ErrInvalid)

	for _, c := range []struct{ commit, path, want string }{
		{first, "ci/a.yaml", "a: 1\n"}, {second, "ci/a.yaml", "a: 2\n"}, {second, "ci/c.yaml", "\x00\xff\r\n"}, {second, oddFile, "odd\n"},
	} {
		content, err := f.ReadFile(ctx, repo, c.commit, c.path, int64(len(c.want)))
		equal(t, "content of "+c.path, err, string(content), c.want)
		_, err = f.ReadFile(ctx, repo, c.commit, c.path, int64(len(c.want))-1)
		is(t, "limit on "+c.path, err, forge.ErrTooLarge)
	}
	content, err := f.ReadFile(ctx, repo, second, "max", 1<<30)
	equal(t, "size of the largest file", err, len(content), forge.MaxFileSize)
	for path, want := range map[string]error{
		"big": forge.ErrTooLarge, "README": forge.ErrNotFound, "ci": forge.ErrNotFound, "ci/link.yaml": forge.ErrNotFound,
		"": forge.ErrNotFound, "--help": forge.ErrNotFound, "../README": forge.ErrInvalid, "/etc/passwd": forge.ErrInvalid,
	} {
		_, err := f.ReadFile(ctx, repo, second, path, 1<<30)
		is(t, "read "+path, err, want)
	}
}

func withCredentials(t *testing.T, address string, credentials forge.Credentials) string {
	t.Helper()
	u, err := url.Parse(address)
	if err != nil || u.User != nil {
		t.Fatalf("clone URL %q is malformed or has credentials: %v", address, err)
	}
	if credentials.Password != "" {
		u.User = url.UserPassword(credentials.Username, credentials.Password)
	}
	return u.String()
}

// equal fails unless a call succeeded with the wanted result. Times need only be recent.
func equal[T any](t *testing.T, what string, err error, got, want T, opts ...cmp.Option) {
	t.Helper()
	if err != nil {
		t.Errorf("%s: %v", what, err)
	} else if diff := cmp.Diff(want, got, append(opts, cmpopts.EquateEmpty(), cmpopts.EquateApproxTime(time.Hour))...); diff != "" {
		t.Errorf("%s (-want +got):\n%s", what, diff)
	}
}

func is(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: got error %v, want %v", what, err, want)
	}
}
