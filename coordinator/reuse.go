package coordinator

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/fleet/scheduler"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/runs/reuse"
	"github.com/slipway-ci/slipway/shared/ci"
)

// reuseResults looks up and saves the results of steps with skip_if_passed during a term.
func (c *coordinator) reuseResults(ctx context.Context) error {
	loop := reuse.Loop{
		Store: c.store, Proposer: c.node, Now: c.node.Now, Bucket: c.bucket, Root: c.root, Log: c.cfg.Log,
		Commit: c.commitFiles, ClusterImage: c.images.ResolveFor, Logins: c.releaser.RegistryLogins, Order: c.dispatch.Order,
		RemoteImage: c.mirror.Resolve, Platforms: scheduler.Platforms,
	}
	return loop.Run(ctx, c.loops)
}

// commitFiles lists the commit of a run, with the credentials that its checkout gets.
func (c *coordinator) commitFiles(ctx context.Context, r *ci.Run) ([]reuse.File, error) {
	cfg, err := c.gitAccess(ctx, r)
	if err != nil {
		return nil, err
	}
	client, err := c.plainGit(cfg)
	if err != nil {
		return nil, err
	}
	entries, err := client.Tree(ctx, r.Source.Repo, r.Source.SHA)
	files := make([]reuse.File, len(entries))
	for i, e := range entries {
		files[i] = reuse.File{Path: e.Path, Content: e.Mode + " " + e.Object, Submodule: e.Mode == forge.SubmoduleMode}
	}
	return files, err
}

// gitAccess returns the credential and the CA for the repository of a run.
func (c *coordinator) gitAccess(ctx context.Context, r *ci.Run) (cfg forge.Config, _ error) {
	v := c.store.View()
	for _, f := range v.Forges() {
		if cfg.CACert == "" && ci.RepoHasPrefix(r.Source.Repo, f.URL) {
			cfg.CACert = f.CACert
		}
	}
	credentials, err := c.releaser.JobGit(ctx, v, r, &ci.Attempt{Trust: r.Trust, AssignedAt: c.node.Now()})
	for _, own := range credentials {
		if !ci.RepoHasPrefix(r.Source.Repo, own.URL) {
			continue
		}
		cfg.Username, cfg.Token, cfg.SSHKey, cfg.KnownHosts = own.Username, own.Password, own.SSHKey, own.KnownHosts
		if cfg.Token == "" { // the login of https://TOKEN@HOST/PATH
			cfg.Username, cfg.Token = "", own.Username
		}
		break
	}
	return cfg, err
}
