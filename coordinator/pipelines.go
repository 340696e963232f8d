package coordinator

import (
	"cmp"
	"context"

	"github.com/slipway-ci/slipway/coordinator/builds/lineage"
	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// wirePipelines creates the promotion service. It must run after wireRepos.
func (c *coordinator) wirePipelines() {
	c.pipelineConfig = pipeline.Config{
		Store: c.store, Proposer: c.node, Submit: c.submit.Submit, Repos: c.repos.triggers, Client: c.repos.links.Client,
		Archived: c.archive.Archive.Run, Download: c.bucket.Get, Root: c.root, Log: c.cfg.Log,
		Sources: c.repos.triggers.SourcesAt, ReleaseSources: c.repos.triggers.ReleaseSourcesAt,
		Trace: func(ctx context.Context, t *ci.Tenant, r *service.Release) error {
			err := lineage.Trace(ctx, c.images, t, r)
			if err != nil {
				return err
			}
			r.Platforms, err = c.images.Platforms(ctx, t, cmp.Or(r.Digest, r.Image))
			return err
		},
	}
	c.pipelines = pipeline.New(c.pipelineConfig)
	c.repos.triggers.Handle(c.pipelines.Command)
}
