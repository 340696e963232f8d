package coordinator

import (
	"github.com/slipway-ci/slipway/coordinator/actions/forgerunners"
	"github.com/slipway-ci/slipway/coordinator/actions/jobrouter"
	"github.com/slipway-ci/slipway/coordinator/actions/jobstorage"
	"github.com/slipway-ci/slipway/coordinator/fleet/dispatch"
	"github.com/slipway-ci/slipway/shared/ci"
)

// wireActionsJobs creates the endpoint that GitHub Actions jobs call. It must run after wireRepos.
func (c *coordinator) wireActionsJobs() {
	c.actionsJobs = jobrouter.New(jobrouter.Config{View: c.store.View, Ready: c.checkStarted, CatchUp: c.node.CatchUp, Agent: c.dispatch.AgentOf, Log: c.cfg.Log})
	c.actionsJobs.HandleIDTokens(c.releaser.Issuer.IssueToJob)
	c.jobStorage = jobstorage.New(jobstorage.Config{
		Bucket: c.bucket, Root: c.root, View: c.store.View, CacheQuota: c.cfg.Retention.WithDefaults().MaxCacheBytes, Log: c.cfg.Log,
		Seed: func(r *ci.Run, trust ci.Trust) []byte { return dispatch.CacheSeed(c.store.View(), r, trust) },
	})
	c.jobStorage.Mount(c.actionsJobs)
	c.mountActionSources()
}

// wireForgeRunners creates the service for the forges' own runners. It must run after wireRepos.
func (c *coordinator) wireForgeRunners() {
	c.forgeRunners = forgerunners.New(forgerunners.Config{
		Store: c.store, Proposer: c.node, Forges: c.repos.links, Vault: c.vault, Submit: c.submit.Submit, Why: c.sched.Why, Now: c.node.Now, Log: c.cfg.Log,
	})
	c.releaser.Runner = c.forgeRunners.Credential
}
