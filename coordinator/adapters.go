package coordinator

import (
	"context"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/api"
	"github.com/slipway-ci/slipway/coordinator/archive"
	"github.com/slipway-ci/slipway/coordinator/auth"
	"github.com/slipway-ci/slipway/coordinator/consensus"
	"github.com/slipway-ci/slipway/coordinator/engine"
	"github.com/slipway-ci/slipway/coordinator/logs"
	"github.com/slipway-ci/slipway/coordinator/scheduler"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/lifecycle"
	"github.com/slipway-ci/slipway/shared/spec"
	"github.com/slipway-ci/slipway/shared/stepupload"
)

func caller(ctx context.Context) api.Caller { return api.Caller(auth.From(ctx)) }

// logReader is logs.Reader as the API knows it.
type logReader struct{ *logs.Reader }

var _ api.ArtifactLogs = logReader{}

func (r logReader) Read(ctx context.Context, q api.LogQuery) (api.LogPage, error) {
	page, err := r.Reader.Read(ctx,
		logs.Log{Path: q.Path, Attempt: q.Attempt, Over: q.Over},
		logs.Query{From: q.From, Tail: q.Tail, Limit: q.Limit, Wait: q.Wait})
	return api.LogPage(page), err
}

// archived is archive.Archive as the API knows it.
type archived struct{ *archive.Archive }

func (a archived) Runs(ctx context.Context, q api.ArchiveQuery) ([]*ci.Run, ci.RunID, error) {
	return a.Archive.Runs(ctx, archive.Query(q))
}

// explainer joins the two who know why a step waits.
type explainer struct{ *scheduler.Scheduler }

func (explainer) Pending(r *ci.Run) func(string) []string { return engine.Pending(r) }

// whyText is the scheduler's word as a sentence; empty when it has none.
func (c *coordinator) whyText(run ci.RunID, step string) string {
	w, _ := c.sched.Why(run, step)
	return w.Message
}

// membersEvery is how often the other coordinators are asked where their API is.
const membersEvery = 2 * time.Second

// members are the URLs of the API of every coordinator that is up, this one
// among them; nil while they are not known yet.
func (c *coordinator) members() []string {
	if urls := c.urls.Load(); urls != nil {
		return *urls
	}
	return nil
}

// learnMembers asks the members for the URLs of their APIs. Clients send their tokens
// there, so what gossip says is not enough: every agent can say it.
func (c *coordinator) learnMembers(ctx context.Context) error {
	learn := func() {
		urls := []string{c.apiURL()}
		answers, _ := c.node.HelloAll(ctx, c.node.Others())
		for _, h := range answers {
			if h.GetApi() != "" {
				urls = append(urls, h.GetApi())
			}
		}
		slices.Sort(urls)
		urls = slices.Compact(urls)
		c.urls.Store(&urls)
	}
	learn()
	return lifecycle.Every(ctx, membersEvery, learn)
}

// peers is this node's place in the cluster as the API knows it.
func (c *coordinator) peers() api.Cluster {
	n := c.node
	return api.Cluster{
		Leader: n.LeaderID, Leads: n.IsLeader, WhileLeads: n.WhileLeads, Patiently: n.Patiently, Transport: n.Transport(), Unsent: consensus.Unsent,
		Applied: n.WaitApplied, CatchUp: n.CatchUp, Verify: n.Verify, HeardLeader: n.HeardLeader,
	}
}

// lacking returns this node's key revision and some connected agents with an older one.
func (c *coordinator) lacking() (revision uint64, agents []string) {
	revision, _, _ = c.keys.Get()
	if c.begun() != nil {
		return revision, nil // no agent is connected yet
	}
	return revision, c.dispatch.Behind(revision)
}

// appendSteps is submit.Submitter.Append as dispatch knows it.
func (c *coordinator) appendSteps(ctx context.Context, ref state.AttemptRef, fence uint64, text []byte) ([]string, error) {
	return c.submit.Append(ctx, ref, fence, text, spec.Options{File: stepupload.FileName, Fencing: c.cfg.Fencing})
}
