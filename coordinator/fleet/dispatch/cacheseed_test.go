package dispatch

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

func TestSubmittedRunsHaveCachesOfTheirRepository(t *testing.T) {
	t.Parallel()
	key := func(repo, dir string) string {
		r := &ci.Run{Workflow: &ci.Workflow{Name: "ci"}, Source: ci.Source{Repo: repo}, Dir: dir}
		workflow, _ := cacheNames(nil, r, ci.TrustMember)
		return workflow
	}
	const repo = "https://git.test/shop/api"
	for name, c := range map[string]struct {
		repo, dir string
		shared    bool
	}{
		"other spelling":   {repo: repo + ".git", shared: true},
		"other repository": {repo: repo + "2"},
		"other directory":  {repo: repo, dir: "web"},
		"no repository":    {},
	} {
		shared := key(c.repo, c.dir) == key(repo, "")
		if shared != c.shared {
			t.Errorf("%s: shared is %t", name, shared)
		}
	}
	if caches.RepoInScope("workflow/"+key(repo, "")) != caches.RepoOf(nil, repo).ID {
		t.Error("a removal by repository would miss the cache")
	}
}
