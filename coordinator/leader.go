package coordinator

import (
	"context"
	"fmt"

	"github.com/slipway-ci/slipway/coordinator/hosting"
	"github.com/slipway-ci/slipway/coordinator/hosting/servicehealth"
	"github.com/slipway-ci/slipway/coordinator/hosting/servicemetrics"
	"github.com/slipway-ci/slipway/coordinator/runs/finalstatus"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// leadWhenElected runs the leader's work in each of this node's terms.
func (c *coordinator) leadWhenElected(ctx context.Context) error { return c.node.Lead(ctx, c.lead) }

// lead runs all leader-only loops for one term.
func (c *coordinator) lead(ctx context.Context) error {
	c.dispatch.BeginTerm()
	var g lifecycle.Group
	g.Add("members", c.node.KeepMembers)
	g.Add("engine", c.engine.Run)
	g.Add("epoch", c.recordEpoch)
	g.Add("final statuses", c.loops.Bind(finalstatus.Writer{Store: c.store, Bucket: c.bucket, Root: c.root}.Run))
	g.Add("scheduler", c.sched.Run)
	g.Add("host health", c.loops.Bind(c.dispatch.HostHealth))
	g.Add("scaler", scaling{c}.run)
	g.Add("reused results", c.reuseResults)
	g.Add("hosting", c.loops.Bind((&hosting.Leader{Store: c.store, Proposer: c.node, Now: c.node.Now, LostAfter: c.cfg.LostAfter, Log: c.cfg.Log}).Run))
	g.Add("service metrics", c.serviceMetrics.Run)
	g.Add("autoscaling", c.loops.Bind((&servicemetrics.Controller{
		Source: c.store, Proposer: c.node, Orders: c.dispatch, Now: c.node.Now, Log: c.cfg.Log,
	}).Run))
	g.Add("buckets", c.createBuckets)
	g.Add("databases", c.reconcileDatabases)
	g.Add("backups", c.reconcileBackups)
	g.Add("stacks", c.reconcileStacks)
	g.Add("AWS checks", c.awsChecks.Run)
	g.Add("certificates", c.orderCertificates)
	g.Add("liveness", c.dispatch.Liveness)
	g.Add("events", c.events.Run)
	g.Add("triggers", c.loops.Bind(c.repos.triggers.Run))
	g.Add("forge runners", c.loops.Bind(c.forgeRunners.Run))
	g.Add("runner registrations", c.loops.Bind(c.forgeRunners.RunRegistrar))
	g.Add("merge queue", c.loops.Bind(c.repos.merges.Run))
	g.Add("reports", c.loops.Bind(c.repos.reporter.Run))
	g.Add("notifications", c.loops.Bind(c.notifier().Run))
	g.Add("health", c.loops.Bind((&servicehealth.Monitor{Store: c.store, Proposer: c.node, Now: c.node.Now}).Run))
	g.Add("failing requests", (&servicehealth.Requests{Store: c.store, Proposer: c.node, Orders: c.dispatch, Now: c.node.Now, Log: c.cfg.Log}).Run)
	g.Add("traces", c.loops.Bind(c.traces.Run))
	g.Add("archive", c.archive.Run)
	g.Add("archive index", c.archive.KeepIndex)
	g.Add("usage history", c.usage.Run)
	g.Add("remote caches", c.archive.PruneCaches)
	g.Add("expired artifacts", c.archive.ExpireArtifacts)
	g.Add("abandoned uploads", c.jobStorage.Sweep)
	g.Add("images", c.loops.Bind(c.images.Run))
	g.Add("image mirror", c.mirror.Sweep)
	g.Add("child runs", c.loops.Bind(c.repos.children.Run))
	g.Add("promotions", c.loops.Bind(c.pipelines.Run))
	g.Add("sandboxes", c.loops.Bind(c.sandboxes().Run))
	g.Add("old secrets", c.vault.Prune)
	g.Add("keys", c.rotator.Lead)
	g.Add("upgrades of agents", c.rollout.Run)
	return g.Run(ctx)
}

// termName identifies a leader's term across restores, which can repeat Raft's numbers.
func (c *coordinator) termName(ctx context.Context) string {
	return fmt.Sprintf("%d-%d", c.store.View().Cluster().Epoch, c.node.Term(ctx))
}

// transferOnShutdown waits until ctx ends, and then transfers leadership to another voter.
func (c *coordinator) transferOnShutdown(ctx context.Context) error {
	<-ctx.Done()
	c.node.HandOver()
	return nil
}
