package links

import (
	"context"
	"fmt"

	"github.com/slipway-ci/slipway/coordinator/forge"
	"github.com/slipway-ci/slipway/shared/ci"
)

// TestMerge builds a merge commit in a repository on a hosted forge; see forge.TestMerger.
// It uses git, because Gitea's API cannot merge without changing a branch.
func (s *Service) TestMerge(ctx context.Context, r *ci.Repo, m forge.TestMerge) (string, error) {
	o, err := s.Open(ctx, r.Forge)
	if err != nil {
		return "", err
	}
	merges, ok := o.Hosted.(forge.Merges)
	if !ok {
		return "", fmt.Errorf("%w: forge %s cannot merge", forge.ErrInvalid, r.Forge)
	}
	c, err := merges.PushCredentials(ctx, r.Name)
	if err != nil {
		return "", err
	}
	client, err := s.cfg.Driver(forge.Config{Kind: forge.Git, URL: o.row.URL, CACert: o.row.CACert, Username: c.Username, Token: c.Password, CacheDir: s.cfg.CacheDir})
	if err != nil {
		return "", err
	}
	merger, ok := client.(forge.TestMerger)
	if !ok {
		return "", fmt.Errorf("%w: the git driver cannot merge", forge.ErrInvalid)
	}
	return merger.TestMerge(ctx, r.URL, m)
}
