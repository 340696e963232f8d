package coordinator

import "github.com/slipway-ci/slipway/coordinator/pipeline"

// wirePipelines needs wireRepos.
func (c *coordinator) wirePipelines() {
	c.pipelines = pipeline.New(pipeline.Config{
		Store: c.store, Proposer: c.node, Submit: c.submit.Submit, Repos: c.repos.triggers, Client: c.repos.links.Client,
		Archived: c.archive.Archive.Run, Download: c.bucket.Get, Root: c.root, Log: c.cfg.Log,
	})
	c.repos.triggers.Handle(c.pipelines.Command)
}
