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
	git, err := s.pusher(ctx, r)
	if err != nil {
		return "", err
	}
	return git.TestMerge(ctx, r.URL, m)
}

// Trees returns a comparer of the commits of a repository on a hosted forge. Its methods take r.URL.
func (s *Service) Trees(ctx context.Context, r *ci.Repo) (forge.TreeComparer, error) {
	return s.pusher(ctx, r)
}

// merger is the part of forge.PlainGit that builds and compares merge commits.
type merger interface {
	forge.TestMerger
	forge.TreeComparer
}

// pusher returns a git client that can push to the repository.
func (s *Service) pusher(ctx context.Context, r *ci.Repo) (merger, error) {
	o, err := s.Open(ctx, r.Forge)
	if err != nil {
		return nil, err
	}
	c, err := o.PushCredentials(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	client, err := s.cfg.Driver(forge.Config{Kind: forge.Git, URL: o.row.URL, CACert: o.row.CACert, Username: c.Username, Token: c.Password, CacheDir: s.cfg.CacheDir})
	if err != nil {
		return nil, err
	}
	git, ok := client.(merger)
	if !ok {
		return nil, fmt.Errorf("%w: the git driver cannot merge", forge.ErrInvalid)
	}
	return git, nil
}
