package coordinator

import (
	"context"
	"path/filepath"

	"github.com/slipway-ci/slipway/coordinator/actions/actionsource"
	"github.com/slipway-ci/slipway/coordinator/actions/jobtoken"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/git"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

// plainGit returns a git client with the coordinator's cache.
func (c *coordinator) plainGit(cfg forge.Config) (forge.PlainGit, error) {
	cfg.Kind, cfg.CacheDir, cfg.AllowLocal = forge.Git, filepath.Join(c.cfg.Dir, "git"), c.cfg.LocalRepos
	return git.New(cfg)
}

func (c *coordinator) actionSource(l *links.Service) *actionsource.Service {
	return actionsource.New(actionsource.Config{
		View: c.store.View, Proposer: c.node, Bucket: c.bucket, Prefix: c.key("actions/"),
		Open: c.vault.Open, Link: l.Client, Git: c.plainGit, Log: c.cfg.Log,
	})
}

// remoteWorkflows returns the reader of other repositories' reusable workflows for a run of repo.
func (c *coordinator) remoteWorkflows(ctx context.Context, tenant ci.TenantID, trust ci.Trust, repo string) actions.Reader {
	reader := c.repos.actions.Reader(actionsource.User{Tenant: tenant, Trust: trust, Repo: repo})
	return func(ref actions.Ref) ([]byte, string, error) {
		if ref.Locked != "" {
			return reader.ReadLocked(ctx, ci.ActionPin{Repo: ref.Repo, Ref: ref.Ref, Commit: ref.Locked}, ref.Path)
		}
		return reader.Read(ctx, ref.Repo, ref.Ref, ref.Path)
	}
}

func (c *coordinator) remoteWorkflowsOfLink(ctx context.Context, link *ci.Repo, trust ci.Trust) actions.Reader {
	return c.remoteWorkflows(ctx, link.Tenant, trust, link.URL)
}

// mountActionSources serves actions and GITHUB_TOKEN on the job endpoint.
func (c *coordinator) mountActionSources() {
	c.repos.actions.Mount(c.actionsJobs)
	jobtoken.New(jobtoken.Config{
		View: c.store.View, Proposer: c.node, Bucket: c.bucket, Root: c.root,
		Credentials: c.releaser.JobGit, Link: c.repos.links.Client, Git: c.plainGit,
	}).Mount(c.actionsJobs)
}
