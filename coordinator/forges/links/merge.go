package links

import (
	"context"
	"fmt"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
)

// TestMerge builds a merge commit in a repository on a hosted forge; see forge.TestMerger.
// It uses git, because Gitea's API cannot merge without changing a branch.
func (s *Service) TestMerge(ctx context.Context, r *ci.Repo, m forge.TestMerge) (string, error) {
	merger, err := gitOf[forge.TestMerger](ctx, s, r)
	if err != nil {
		return "", err
	}
	return merger.TestMerge(ctx, r.URL, m)
}

// Trees returns a comparer of the commits of a repository on a hosted forge. Its methods take r.URL.
func (s *Service) Trees(ctx context.Context, r *ci.Repo) (forge.TreeComparer, error) {
	return gitOf[forge.TreeComparer](ctx, s, r)
}

// gitOf returns a capability of a git client that can push to the repository.
func gitOf[T any](ctx context.Context, s *Service, r *ci.Repo) (capability T, _ error) {
	o, err := s.Open(ctx, r.Forge)
	if err != nil {
		return capability, err
	}
	merges, ok := o.Hosted.(forge.Merges)
	if !ok {
		return capability, fmt.Errorf("%w: forge %s cannot merge", forge.ErrInvalid, r.Forge)
	}
	c, err := merges.PushCredentials(ctx, r.Name)
	if err != nil {
		return capability, err
	}
	client, err := s.cfg.Driver(forge.Config{Kind: forge.Git, URL: o.row.URL, CACert: o.row.CACert, Username: c.Username, Token: c.Password, CacheDir: s.cfg.CacheDir})
	if err != nil {
		return capability, err
	}
	if capability, ok = client.(T); !ok {
		return capability, fmt.Errorf("%w: the git driver cannot merge", forge.ErrInvalid)
	}
	return capability, nil
}
