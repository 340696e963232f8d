package runscmd

import (
	"testing"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestRepoOf(t *testing.T) {
	t.Parallel()
	for repo, want := range map[string]string{
		"": "-", "https://github.com/acme/api.git": "acme/api", "git@github.com:acme/api.git": "acme/api",
		"ssh://git@host:2222/group/sub/api/": "sub/api", "http://host:3000/api": "api", "/home/ada/api": "api",
	} {
		if got := repoOf(&pb.Run{Repo: repo}); got != want {
			t.Errorf("%q: got %q, want %q", repo, got, want)
		}
	}
}
