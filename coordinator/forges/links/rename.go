package links

import (
	"context"
	"errors"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Refresh updates a link after its repository was renamed or got another default branch.
// It refuses a different repository that has taken the name.
func (s *Service) Refresh(ctx context.Context, client forge.Forge, r *ci.Repo) error {
	info, err := client.Repository(ctx, r.Name)
	if ids, ok := client.(forge.RepositoryIDs); ok && (errors.Is(err, forge.ErrNotFound) || err == nil && info.ID != r.ForgeID) {
		if found, idErr := ids.RepositoryByID(ctx, r.ForgeID); idErr == nil || forge.Temporary(idErr) {
			info, err = found, idErr
		}
	}
	switch {
	case err != nil:
		return err
	case info.ID != r.ForgeID:
		return ci.Errorf(ci.Conflict, "%s is not the repository that was linked under that name: unlink it and link it again", r.Name)
	}
	info.DefaultBranch, err = DefaultBranch(ctx, client, r, info)
	if err != nil {
		return err
	}
	return s.update(ctx, r, info)
}

func (s *Service) update(ctx context.Context, r *ci.Repo, info forge.Repository) error {
	if info.Name == r.Name && info.CloneURL == r.URL && info.WebURL == r.WebURL && info.DefaultBranch == r.DefaultBranch {
		return nil
	}
	return s.propose(ctx, ci.System, &state.RefreshRepo{
		ID: r.ID, RepoName: info.Name, URL: info.CloneURL, WebURL: info.WebURL, DefaultBranch: info.DefaultBranch,
	})
}

// followRenames updates the links that have the ID or the name of a repository that is about to be
// linked as r. state.LinkRepo recognizes an existing link by its name.
func (s *Service) followRenames(ctx context.Context, client forge.Forge, r *ci.Repo, info forge.Repository) error {
	for _, link := range s.cfg.Store.View().Links(r) {
		if err := s.update(ctx, link, info); err != nil {
			return err
		}
	}
	if old := s.cfg.Store.View().SameRepo(r); old != nil && old.ForgeID != r.ForgeID {
		return Explain("url", s.Refresh(ctx, client, old))
	}
	return nil
}

// Write calls write, which changes something in the repository of r, and repeats it with the current
// link if it has failed because of a rename. Forges redirect only reads to the new name.
func (s *Service) Write(ctx context.Context, r *ci.Repo, write func(*ci.Repo) error) error {
	err := write(r)
	if !errors.Is(err, forge.ErrInvalid) && !errors.Is(err, forge.ErrNotFound) {
		return err
	}
	client, refreshErr := s.Client(ctx, r)
	if refreshErr == nil {
		refreshErr = s.Refresh(ctx, client, r)
	}
	if current := s.cfg.Store.View().Repo(r.ID); current != nil && current.Name != r.Name {
		return write(current)
	}
	if refreshErr != nil && ci.KindOf(Explain("", refreshErr)) == ci.Unavailable {
		return refreshErr // it is not known yet whether the failure is permanent
	}
	return err
}
