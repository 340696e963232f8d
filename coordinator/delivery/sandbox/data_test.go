package sandbox

import (
	"context"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// fixedFile is the service file of every commit.
type fixedFile struct {
	Releases
	file service.File
}

func (f *fixedFile) ServiceFile(context.Context, *ci.Run) (*service.File, error) { return &f.file, nil }

func TestPullRequestCannotChooseItsData(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	repo := ci.Repo{ID: "link", Tenant: "shop", Name: "acme/api", URL: "https://forge.test/acme/api", DefaultBranch: "main"}
	c.do(&state.LinkRepo{Repo: repo}, &state.AdvanceRepo{ID: "link", Heads: []ci.Head{{Ref: "refs/heads/main", Commit: "c"}}})
	settings := service.Settings{Sandbox: &service.Sandbox{}, Config: service.Config{DataFrom: "beta"}}
	file := service.File{Service: "api", Environments: map[string]service.Settings{"preview": settings}}
	l := &Leader{Store: c, Releases: &fixedFile{file: file}}
	key := service.Key{Environment: "preview", Service: "api", Sandbox: "pr-1"}
	for dataFrom, refused := range map[string]bool{"": false, "beta": false, "staging": true} {
		err := l.reviewed(t.Context(), &ci.Run{}, &state.Sandbox{Repo: "link", PullRequest: 1}, key, dataFrom)
		if refused != (err != nil) || refused && !strings.Contains(err.Error(), "merge data_from first") {
			t.Errorf("data_from %q: %v", dataFrom, err)
		}
	}
}
