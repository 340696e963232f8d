package checkout

import (
	"archive/tar"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
)

// cloner compares checkouts through one mirror with fresh clones.
type cloner struct {
	*Manager
	runs int
}

// newCloner returns one on a host whose git configuration would change the files.
func newCloner(t *testing.T) *cloner {
	t.Helper()
	home := t.TempDir()
	write(t, home+"/.gitconfig", "[core]\nautocrlf = true\n[clone]\ndefaultRemoteName = other\n[fetch]\npruneTags = false\n")
	return &cloner{Manager: New(Config{Dir: t.TempDir(), Paths: true, Env: []string{"HOME=" + home}})}
}

func (c *cloner) prepare(t *testing.T, repo string, how ci.Checkout) string {
	t.Helper()
	c.runs++
	id := fmt.Sprint(c.runs)
	ws, err := c.Prepare(t.Context(), Request{
		Attempt: ci.AttemptID(id), Run: ci.RunID(id), Tenant: "t", Workflow: "w", Step: id, Checkout: how,
		Source: ci.Source{Repo: repo, SHA: gitIn(t, repo, "rev-parse", "HEAD"), Branch: "main"},
	}, quiet)
	if err != nil {
		t.Fatal(err)
	}
	return ws.Dir
}

func (c *cloner) compare(t *testing.T, what, repo string) {
	t.Helper()
	for _, depth := range []int{0, 1} {
		clone, args := t.TempDir(), []string{"clone", "-q", "file://" + repo, "."}
		if depth > 0 {
			args = append(args, "--depth=1")
		}
		gitIn(t, clone, args...)
		if depth > 0 { // a shallow checkout has the run's branch, which need not be the default
			gitIn(t, clone, "remote", "set-head", "origin", "--delete")
		}
		describe := func(dir string) []string {
			return []string{
				gitIn(t, dir, "for-each-ref", "--format=%(refname) %(objectname) %(symref) %(upstream)"),
				gitIn(t, dir, "log", "--all", "--format=%H"), gitIn(t, dir, "status", "--porcelain"), read(t, dir+"/a.txt"),
			}
		}
		if diff := cmp.Diff(describe(clone), describe(c.prepare(t, repo, ci.Checkout{Depth: depth}))); diff != "" {
			t.Errorf("%s, depth %d (-clone +checkout):\n%s", what, depth, diff)
		}
	}
}

func TestLikeFreshClone(t *testing.T) {
	t.Parallel()
	for _, format := range []string{"sha1", "sha256"} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			repo, c := t.TempDir(), newCloner(t)
			gitIn(t, repo, "init", "-q", "-b", "main", "--object-format="+format)
			for _, version := range []string{"v1", "v2"} {
				write(t, repo+"/a.txt", version+"\n")
				commit(t, repo)
				gitIn(t, repo, "tag", version)
			}
			gitIn(t, repo, "branch", "topic", "v1")
			c.compare(t, "new mirror", repo)
			gitIn(t, repo, "tag", "-a", "-m", "release", "v3")
			gitIn(t, repo, "tag", "-d", "v2")
			gitIn(t, repo, "branch", "-m", "topic", "topic/renamed")
			c.compare(t, "refs changed after the commit was fetched", repo)
		})
	}
}

func TestShallowOrigin(t *testing.T) {
	t.Parallel()
	full, _, _ := repository(t)
	repo, c := t.TempDir(), newCloner(t)
	gitIn(t, repo, "clone", "-q", "--depth=1", "file://"+full, ".")
	write(t, repo+"/a.txt", "three\n")
	commit(t, repo)
	c.compare(t, "shallow", repo)
	gitIn(t, repo, "fetch", "-q", "--unshallow")
	c.compare(t, "no longer shallow", repo)
}

func TestUnpushedSubmodules(t *testing.T) {
	t.Parallel()
	inner, _, _ := repository(t)
	lib, _, _ := repository(t)
	repo, _, _ := repository(t)
	add := func(to, url, dir string) {
		gitIn(t, to, "-c", "protocol.file.allow=always", "submodule", "-q", "add", url, dir)
		commit(t, to)
	}
	add(repo, lib, "lib")
	add(repo+"/lib", inner, "inner") // a commit that lib's origin lacks
	commit(t, repo)
	dir := newCloner(t).prepare(t, repo, ci.Checkout{Submodules: true})
	if got := read(t, dir+"/lib/inner/a.txt"); got != "two\n" {
		t.Errorf("the nested submodule has %q", got)
	}
	if got, want := gitIn(t, dir, "submodule", "status", "--recursive"), gitIn(t, repo+"/lib", "rev-parse", "HEAD"); !strings.HasPrefix(got, want) {
		t.Errorf("submodules are at %s, want %s", got, want)
	}
}

func TestSubmodulesOfArchive(t *testing.T) {
	t.Parallel()
	for _, wanted := range []bool{false, true} {
		warned := false
		filter := submoduleFilter(wanted, func(string) { warned = true })
		for name, state := range map[string]string{"lib": ci.SubmodulePresent, "gone": ci.SubmoduleMissing} {
			if !filter(&tar.Header{Name: name, PAXRecords: map[string]string{ci.SubmoduleRecord: state}}) {
				t.Errorf("the directory %s is left out", name)
			}
		}
		if filter(&tar.Header{Name: "lib/a/b"}) != wanted || !filter(&tar.Header{Name: "library/a"}) || warned != wanted {
			t.Errorf("submodules: %v gives other files or warnings", wanted)
		}
	}
}

func TestStatusWithoutGitLFS(t *testing.T) {
	t.Parallel()
	needs.Program(t, "git-lfs")
	repo, bin := t.TempDir(), t.TempDir()
	gitIn(t, repo, "init", "-q", "-b", "main")
	gitIn(t, repo, "lfs", "install", "--local")
	gitIn(t, repo, "lfs", "track", "*.bin")
	write(t, repo+"/same one.bin", "large\n")
	write(t, repo+"/edited.bin", "other\n")
	commit(t, repo)
	dir := newCloner(t).prepare(t, repo, ci.Checkout{LFS: true})
	for _, tool := range strings.Fields("git cat cut grep mktemp rm sha256sum") {
		found, err := exec.LookPath(tool)
		if err != nil || os.Symlink(found, filepath.Join(bin, tool)) != nil {
			t.Fatal(tool, err)
		}
	}
	write(t, dir+"/same one.bin", "large\n")
	write(t, dir+"/edited.bin", "OTHER\n")
	for _, path := range []string{bin, os.Getenv("PATH")} {
		gitIn(t, dir, "read-tree", "HEAD") // git must read the files again
		status := exec.Command("git", "status", "--porcelain")
		status.Dir, status.Env = dir, []string{"PATH=" + path, "GIT_CONFIG_NOSYSTEM=1"}
		if out, err := status.CombinedOutput(); err != nil || string(out) != " M edited.bin\n" {
			t.Errorf("git status with PATH=%s: %q, %v", path, out, err)
		}
	}
}
