package coordinator

import (
	"context"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/api"
	"github.com/slipway-ci/slipway/coordinator/cluster/consensus"
	"github.com/slipway-ci/slipway/coordinator/fleet/scheduler"
	"github.com/slipway-ci/slipway/coordinator/identity/auth"
	"github.com/slipway-ci/slipway/coordinator/runs/archive"
	"github.com/slipway-ci/slipway/coordinator/runs/engine"
	"github.com/slipway-ci/slipway/coordinator/runs/logs"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/stepupload"
	"github.com/slipway-ci/slipway/shared/spec"
)

func caller(ctx context.Context) api.Caller { return api.Caller(auth.From(ctx)) }

// logReader adapts logs.Reader for the API.
type logReader struct{ *logs.Reader }

func (r logReader) Read(ctx context.Context, q api.LogQuery) (api.LogPage, error) {
	page, err := r.Reader.Read(ctx,
		logs.Log{Path: q.Path, Attempt: q.Attempt, Over: q.Over},
		logs.Query{From: q.From, Tail: q.Tail, Limit: q.Limit, Wait: q.Wait, AcceptChunk: q.AcceptChunk})
	return api.LogPage(page), err
}

// archiveReader adapts archive.Archive for the API.
type archiveReader struct{ *archive.Archive }

func (a archiveReader) Runs(ctx context.Context, q api.ArchiveQuery) ([]*ci.Run, ci.RunID, error) {
	return a.Archive.Runs(ctx, archive.Query(q))
}

// explainer combines the scheduler's and the engine's reasons why a step waits.
type explainer struct{ *scheduler.Scheduler }

func (explainer) Pending(r *ci.Run) func(string) []string { return engine.Pending(r) }

// waitMessage returns the scheduler's reason why a step waits, or "".
func (c *coordinator) waitMessage(run ci.RunID, step string) string {
	w, _ := c.sched.Why(run, step)
	return w.Message
}

// memberPollInterval is how often this node asks the other coordinators for their API URLs.
const memberPollInterval = 2 * time.Second

// memberURLs returns the API URLs of all reachable coordinators, including this one. It returns nil before
// the first poll has finished.
func (c *coordinator) memberURLs() []string {
	if urls := c.urls.Load(); urls != nil {
		return *urls
	}
	return nil
}

// pollMemberURLs asks the members for their API URLs until ctx ends. Clients send their tokens to these URLs,
// so they cannot come from gossip, which any agent can forge.
func (c *coordinator) pollMemberURLs(ctx context.Context) error {
	poll := func() {
		urls := []string{c.apiURL()}
		for _, h := range c.node.Survey(ctx) {
			if h.GetApi() != "" {
				urls = append(urls, h.GetApi())
			}
		}
		slices.Sort(urls)
		urls = slices.Compact(urls)
		c.urls.Store(&urls)
	}
	poll()
	return lifecycle.Every(ctx, memberPollInterval, poll)
}

// apiCluster adapts the Raft node for the API.
func (c *coordinator) apiCluster() api.Cluster {
	n := c.node
	return api.Cluster{
		Leader: n.LeaderID, Leads: n.IsLeader, WhileLeads: n.WhileLeads, Patiently: n.Patiently, Transport: n.Transport(), Unsent: consensus.Unsent,
		Applied: n.WaitApplied, CatchUp: n.CatchUp, Verify: n.Verify, HeardLeader: n.HeardLeader,
	}
}

// keyStatus returns this node's key revision and some connected agents with an older one.
func (c *coordinator) keyStatus() (revision uint64, agents []string) {
	revision, _, _ = c.keys.Get()
	if c.checkStarted() != nil {
		return revision, nil // no agent is connected yet
	}
	return revision, c.dispatch.Behind(revision)
}

// appendSteps adapts submit.Submitter.Append for dispatch.
func (c *coordinator) appendSteps(ctx context.Context, ref state.AttemptRef, fence uint64, text []byte) ([]string, error) {
	return c.submit.Append(ctx, ref, fence, text, spec.Options{File: stepupload.FileName, Fencing: c.cfg.Fencing})
}

// uploadWarnings adapts trigger.Service.UploadWarnings for the submitter, which is created first.
func (c *coordinator) uploadWarnings(ctx context.Context, r *ci.Run, uploader string, steps []ci.Step) []ci.Warning {
	return c.repos.triggers.UploadWarnings(ctx, r, uploader, steps)
}

// lackedCommits implements submit.Config.Lacks.
func (c *coordinator) lackedCommits(ctx context.Context, link *ci.Repo, commit, head string) (commits []string) {
	client, err := c.repos.links.Client(ctx, link)
	if err != nil {
		return nil
	}
	log, err := client.Log(ctx, link.Name, commit, head)
	if err != nil || log.Incomplete {
		return nil
	}
	for _, found := range log.Commits {
		commits = append(commits, found.SHA)
	}
	return commits
}
