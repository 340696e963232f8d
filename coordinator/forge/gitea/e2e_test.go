//go:build e2e

package gitea_test

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forge/gitea"
	"github.com/slipway-ci/slipway/coordinator/forge/gitea/giteatest"
)

func TestE2EGiteaConformance(t *testing.T) {
	t.Parallel()
	server := giteatest.Start(t, giteatest.Options{PageSize: 2})
	forgetest.ConformanceHosted(t, server, gitea.New)

	// A reader can push a pull request into the repository itself, without a fork.
	t.Run("AGit pull request is a fork", func(t *testing.T) {
		t.Parallel()
		repo := server.CreateRepo(t, "agit")
		work := forgetest.NewClone(t, server.GitURL(repo, forgetest.Writer))
		work.Commit("Start", map[string]string{"README": "read me\n"})
		work.Push("main")
		server.AwaitFirstPush(t, repo)
		head := work.Commit("Contribute", map[string]string{"README": "changed\n"})
		work.Git("push", server.GitURL(repo, forgetest.Reader), "HEAD:refs/for/main/topic")
		f, err := gitea.New(server.Config())
		if err != nil {
			t.Fatal(err)
		}
		pulls, err := f.OpenPullRequests(t.Context(), repo)
		if err != nil || len(pulls) != 1 || !pulls[0].Fork || pulls[0].HeadCommit != head {
			t.Errorf("OpenPullRequests = %+v, %v", pulls, err)
		}
		if pull, err := f.PullRequest(t.Context(), repo, 1); err != nil || !pull.Fork {
			t.Errorf("PullRequest = %+v, %v", pull, err)
		}
	})
}
