package coordinator

import (
	"cmp"
	"context"
	"net/http"
	"path/filepath"

	"github.com/slipway-ci/slipway/coordinator/actions/actionsource"
	"github.com/slipway-ci/slipway/coordinator/delivery/merge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/drivers"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/report"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger"
	"github.com/slipway-ci/slipway/coordinator/forges/uploadcopy"
	"github.com/slipway-ci/slipway/coordinator/forges/webhook"
	"github.com/slipway-ci/slipway/coordinator/runs/childrun"
	"github.com/slipway-ci/slipway/coordinator/runs/logs"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// repos are the parts that serve linked repositories.
type repos struct {
	links    *links.Service
	actions  *actionsource.Service
	triggers *trigger.Service
	merges   *merge.Service
	reporter *report.Reporter
	children *childrun.Loop
	webhooks http.Handler
}

// publicURL is where forges and users reach the cluster.
func (c *coordinator) publicURL() string { return cmp.Or(c.cfg.PublicURL, c.apiURL()) }

func (c *coordinator) issuerURL() string { return cmp.Or(c.cfg.IDTokenIssuer, c.publicURL()) }

// wireRepos creates the components for linked repositories. It needs the vault, the submitter and the
// archive.
func (c *coordinator) wireRepos() {
	cfg, driver := c.cfg, drivers.Open
	if cfg.forgeDriver != nil {
		driver = cfg.forgeDriver
	}
	l := links.New(links.Config{
		Store: c.store, Proposer: c.node, Vault: c.vault, Driver: driver, PublicURL: cfg.PublicURL, NodeURL: c.apiURL(),
		CacheDir: filepath.Join(cfg.Dir, "git"), AllowLocal: cfg.LocalRepos, ConvertManifest: drivers.ConvertManifest, Log: cfg.Log,
	})
	c.releaser.Linked = l.CloneCredential
	c.wiredLinks.Store(l)
	source := c.actionSource(l)
	c.repos = repos{
		links: l, actions: source,
		triggers: trigger.New(trigger.Config{
			Store: c.store, Proposer: c.node, Submitter: c.submit, Links: l, Archived: c.archive.Archive.Run, Fencing: cfg.Fencing,
			Remote: c.remoteWorkflowsOfLink, RetryPromotion: c.retryPromotion,
			Uploads: uploadcopy.Source{Bucket: c.bucket, Root: c.root, Git: c.plainGit},
		}),
		reporter: report.New(report.Config{
			Store: c.store, Proposer: c.node, Links: l, Archived: c.archive.Archive.Run, ReadLog: c.logs.read, Results: c.results,
			TestLists: c.testLists(),
		}),
		webhooks: webhook.New(webhook.Config{
			Store: c.store, Proposer: c.node, Links: l, Current: c.catchUp, Refused: c.audit("webhook.receive"), Answered: c.metrics.WebhookAnswered,
		}),
	}
	c.repos.merges = merge.New(merge.Config{
		Store: c.store, Proposer: c.node, Links: l, StartTests: c.repos.triggers.StartMergeTests, Archived: c.archive.Archive.Run, Log: cfg.Log,
		Explain: c.repos.reporter.Explain,
	})
	c.repos.triggers.Handle(c.repos.merges.Command)
	c.repos.children = &childrun.Loop{Store: c.store, Proposer: c.node, Start: c.repos.triggers.StartChild, Archived: c.archive.Archive.Run, Log: cfg.Log}
}

// catchUp returns once this node's state has everything that the leader has.
func (c *coordinator) catchUp(ctx context.Context) error {
	if err := c.checkStarted(); err != nil {
		return err
	}
	return c.node.CatchUp(ctx)
}

// logTail adapts logs.Reader for the reporter and the notifier.
type logTail struct {
	reader *logs.Reader
	root   string
}

func (t logTail) read(ctx context.Context, r *ci.Run, step string, a *ci.Attempt, from int64, limit int) ([]logpath.Record, int64, error) {
	log := logs.Log{
		Path: logpath.Of(t.root, r, step, a), Attempt: a.ID,
		Over: func() (ci.LogManifest, bool) { return a.WholeLog(), !a.Live() },
	}
	page, err := t.reader.Read(ctx, log, logs.Query{From: max(from, 0), Tail: int(max(-from, 0)), Limit: limit})
	if err == nil && page.Missing > 0 {
		err = ci.Errorf(ci.Unavailable, "%d lines of the log are in the object store, which is unavailable", page.Missing)
	}
	return page.Records, page.Next, err
}

// rateLimitWarnings describes the forges' rate limits that this coordinator has nearly spent.
func (c *coordinator) rateLimitWarnings() (warnings []string) {
	l := c.wiredLinks.Load()
	if l == nil {
		return nil
	}
	for _, budget := range l.Budgets() {
		if warning := budget.Warning(); warning != "" {
			warnings = append(warnings, warning)
		}
	}
	return warnings
}
