package git_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
)

func TestTree(t *testing.T) {
	t.Parallel()
	root, repo, work := bare(t)
	first := work.Commit("Start", map[string]string{"dir/a\tb": "text"})
	work.Git("update-index", "--add", "--cacheinfo", forge.SubmoduleMode+","+first+",vendor")
	work.Git("update-index", "--chmod=+x", "dir/a\tb")
	work.Git("commit", "--quiet", "--message", "Add a submodule")
	work.Push("HEAD:refs/heads/main")
	want := []forge.TreeEntry{
		{Path: "dir/a\tb", Mode: "100755", Object: work.Git("rev-parse", "HEAD:dir/a\tb")},
		{Path: "vendor", Mode: forge.SubmoduleMode, Object: first},
	}
	url := serve(t, forgetest.GitHandler(t, root)) + "/" + filepath.Base(repo)
	for _, filters := range []string{"false", "true"} {
		work.Git("--git-dir", repo, "config", "uploadpack.allowFilter", filters)
		cache := t.TempDir()
		reader := open(t, forge.Config{CacheDir: cache})
		got, err := reader.Tree(t.Context(), url, work.Git("rev-parse", "HEAD"))
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("with allowFilter %s: %v, %v", filters, got, err)
		}
		left, _ := os.ReadDir(cache)
		if slices.ContainsFunc(left, os.DirEntry.IsDir) {
			t.Errorf("the cache has %v", left)
		}
	}
}
