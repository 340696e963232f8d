package links

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/drivers"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestCheckoutDoesNotMoveTheDefaultBranch(t *testing.T) {
	t.Parallel()
	bare := t.TempDir()
	work := forgetest.NewClone(t, bare)
	work.Commit("Start", nil)
	client, err := drivers.Open(forge.Config{Kind: forge.Git, CacheDir: t.TempDir(), AllowLocal: true})
	if err != nil {
		t.Fatal(err)
	}
	want := func(after, repo, branch string) {
		t.Helper()
		info, err := client.Repository(t.Context(), repo)
		if err != nil {
			t.Fatal(err)
		}
		got, err := DefaultBranch(t.Context(), client, &ci.Repo{ID: "link", Name: repo, URL: repo, DefaultBranch: "main"}, info)
		if err != nil || got != branch {
			t.Errorf("after %s, the default branch is %q, %v", after, got, err)
		}
	}
	work.Git("checkout", "--quiet", "-b", "topic")
	want("a checkout", work.Dir, "main")
	work.Git("clone", "--quiet", "--bare", work.Dir, bare)
	want("a change of a server's HEAD", bare, "topic")
	work.Git("branch", "--delete", "main")
	want("the deletion of the branch", work.Dir, "topic")
}
