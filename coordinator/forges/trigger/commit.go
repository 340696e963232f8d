package trigger

import (
	"context"
	"errors"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Commit is one commit of a linked repository, open for reading.
type Commit struct {
	repo   *ci.Repo
	client forge.Forge
	head   *ci.Head
	change *ci.Change
}

// OpenCommit opens the commit that a ref of a link names. The empty ref is the default branch.
func (s *Service) OpenCommit(ctx context.Context, link *ci.Repo, ref string) (*Commit, error) {
	r, client, head, err := s.open(ctx, Lookup{Tenant: link.Tenant, URL: string(link.ID), Dir: link.Dir, Ref: ref, LinkedOnly: true})
	if err != nil {
		return nil, err
	}
	change, err := describe(ctx, client, r, head)
	if err != nil {
		return nil, links.Explain("repo", err)
	}
	return &Commit{r, client, head, change}, nil
}

// Request describes a run at the commit, of a workflow that the repository does not hold.
// The run therefore has the trust level member, even on a protected ref.
func (c *Commit) Request(file string, w *ci.Workflow) submit.Request {
	req := request(c.repo, c.head, ci.OnDispatch, decide.File{Path: file, Workflow: w})
	req.Trust, req.Change = ci.TrustMember, c.change
	return req
}

// SHA returns the commit's name.
func (c *Commit) SHA() string { return c.head.Commit }

// DefaultBranch returns the repository's current default branch.
func (c *Commit) DefaultBranch() string { return c.repo.DefaultBranch }

// Files lists the commit's paths. In a very large repository it omits the deepest.
func (c *Commit) Files(ctx context.Context) ([]string, error) {
	all, err := c.client.AllFiles(ctx, c.repo.Name, c.head.Commit)
	return all.Paths, links.Explain("repo", err)
}

// Read returns nil if the path is not a regular file, or is larger than forge.MaxFileSize.
func (c *Commit) Read(ctx context.Context, path string) ([]byte, error) {
	text, err := c.client.ReadFile(ctx, c.repo.Name, c.head.Commit, path, forge.MaxFileSize)
	if errors.Is(err, forge.ErrNotFound) || errors.Is(err, forge.ErrTooLarge) {
		return nil, nil
	} else if err != nil {
		return nil, links.Explain("repo", err)
	}
	return append([]byte{}, text...), nil
}
