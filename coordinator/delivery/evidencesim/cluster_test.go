package evidencesim

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/delivery/merge"
	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/delivery/sandbox"
	"github.com/slipway-ci/slipway/coordinator/fleet/scheduler"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/report"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger"
	"github.com/slipway-ci/slipway/coordinator/forges/webhook"
	"github.com/slipway-ci/slipway/coordinator/runs/childrun"
	"github.com/slipway-ci/slipway/coordinator/runs/engine"
	"github.com/slipway-ci/slipway/coordinator/runs/reuse"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

const (
	repo       = "acme/shop"
	secret     = "0123456789abcdef"
	bucketRoot = "s3://bucket/cluster"
	digest     = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
)

// cluster has the real state, engine and leader loops, over an in-memory forge and a fake clock. The test plays the agents.
type cluster struct {
	*testing.T
	*statetest.Proposer
	forge  *forgetest.Memory
	bucket *objectstoretest.Fake
	link   *ci.Repo
	trees  map[string]tree

	links     *links.Service
	submitter *submit.Submitter
	hooks     http.Handler
	tasks     *lifecycle.Tasks
}

// newCluster links a directory of a repository with these files, and merges what passes the check test.
func newCluster(t *testing.T, dir string, files tree) *cluster {
	c := &cluster{
		T: t, Proposer: &statetest.Proposer{Store: state.New()},
		forge: forgetest.NewMemory(repo), bucket: objectstoretest.Memory(), trees: map[string]tree{},
	}
	c.forge.Push(repo, "main", files)
	c.forge.Grant(repo, "ann", forge.PermissionWrite)
	c.forge.Grant(repo, "bob", forge.PermissionWrite)
	c.must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
	c.must(&state.RaiseLevel{Level: state.Level})
	c.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	c.must(&state.PutEnvironment{Create: true, Environment: service.Environment{Name: "preview"}})
	c.must(&state.RegisterAgent{Agent: ci.Agent{
		ID: "host", Name: "host", BootID: "b", Slots: 100, Queues: []string{"default"}, Executors: []string{ci.ExecutorDocker}, Capabilities: ci.Capabilities(),
	}})
	c.elect()
	_, err := c.links.AddForge(t.Context(), links.ForgeRequest{Kind: "gitea", URL: "https://forge.test", Credential: "token", WebhookSecret: secret})
	c.check(err)
	c.link, err = c.links.Link(t.Context(), links.LinkRequest{Tenant: "shop", ClusterAdmin: true, URL: "https://forge.test/" + repo, Dir: dir})
	c.check(err)
	const text = "{policy: review, review: {checks: [test], auto_merge: true}}"
	review, problems := spec.ParsePolicy([]byte(text), "review.yaml", nil)
	c.check(problems.Err())
	c.must(&state.ApplyPolicy{Policy: *review, Text: text})
	c.wait(time.Second)
	return c
}

// elect replaces the leader by one that knows only the replicated state.
func (c *cluster) elect() {
	c.stop()
	log := slog.New(slog.DiscardHandler)
	archived := func(_ context.Context, _ ci.TenantID, run ci.RunID) (*ci.Run, error) {
		return nil, ci.Errorf(ci.NotFound, "no run %s", run)
	}
	c.links = links.New(links.Config{
		Store: c.Store, Proposer: c, Vault: openVault{}, PublicURL: "https://ci.test", Log: log,
		Driver: func(forge.Config) (forge.Forge, error) { return exactForge{c.forge, c}, nil },
	})
	c.submitter = submit.New(submit.Config{Store: c.Store, Proposer: c})
	c.hooks = webhook.New(webhook.Config{Store: c.Store, Proposer: c, Links: c.links, Current: func(context.Context) error { return nil }})
	triggers := trigger.New(trigger.Config{Store: c.Store, Proposer: c, Links: c.links, Archived: archived, Submitter: c.submitter})
	merges := merge.New(merge.Config{Store: c.Store, Proposer: c, Links: c.links, StartTests: triggers.StartMergeTests, Archived: archived, Log: log})
	triggers.Handle(merges.Command)
	reports := report.New(report.Config{Store: c.Store, Proposer: c, Links: c.links, Archived: archived, Tail: noLog})
	children := &childrun.Loop{Store: c.Store, Proposer: c, Start: triggers.StartChild, Archived: archived, Log: log}
	pipelines := pipeline.New(pipeline.Config{
		Store: c.Store, Proposer: c, Submit: c.submitter.Submit, Repos: triggers, Client: c.links.Client,
		Sources: triggers.SourcesAt, Archived: archived, Root: bucketRoot, Log: log,
	})
	sandboxes := &sandbox.Leader{Store: c.Store, Proposer: c, Releases: pipelines, Archived: archived, Log: log}
	sandboxes.Promote = func(ctx context.Context, k service.Key, r *service.Release, key string) error {
		_, err := pipelines.Request(ctx, pipeline.Request{Key: k, Via: promotion.ViaSandbox, NewRelease: r, Actor: ci.System, IdempotencyKey: key})
		return err
	}
	results := &reuse.Loop{
		Store: c.Store, Proposer: c, Now: now, Bucket: c.bucket, Root: bucketRoot, Log: log,
		Commit: c.listCommit, Platforms: scheduler.Platforms,
	}
	c.tasks = lifecycle.NewTasks(context.Background())
	for _, loop := range []func(context.Context, *reconcile.Monitor) error{triggers.Run, merges.Run, reports.Run, children.Run, pipelines.Run, sandboxes.Run, results.Run} {
		c.tasks.Go("leader", func(ctx context.Context) {
			err := loop(ctx, reconciletest.Monitor())
			if err != nil {
				c.Error(err)
			}
		})
	}
}

func (c *cluster) stop() {
	if c.tasks != nil {
		c.check(c.tasks.Stop())
	}
	c.tasks = nil
}

// exactForge compares any two commits, as the real drivers do.
type exactForge struct {
	*forgetest.Memory
	cluster *cluster
}

func (f exactForge) Changes(ctx context.Context, _, base, head string) (changes forge.Changes, _ error) {
	before, beforeErr := f.cluster.read(ctx, base)
	after, afterErr := f.cluster.read(ctx, head)
	all := maps.Clone(before)
	maps.Copy(all, after)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if before[name] != after[name] {
			changes.Paths = append(changes.Paths, name)
		}
	}
	return changes, errors.Join(beforeErr, afterErr)
}

type openVault struct{}

func (openVault) Seal(_ context.Context, _ ci.TenantID, _ string, plaintext []byte) (ci.Sealed, error) {
	return ci.Sealed{Data: plaintext}, nil
}

func (openVault) Open(_ context.Context, _ ci.TenantID, _ string, s ci.Sealed) ([]byte, error) {
	return s.Data, nil
}

func (openVault) GitCredential(context.Context, ci.TenantID, string) (*ci.GitCredential, error) {
	return nil, nil
}

func noLog(context.Context, *ci.Run, string, *ci.Attempt, int) ([]logpath.Record, error) {
	return nil, nil
}

func now() ci.ClusterTime { return ci.ClusterTime(time.Now().UnixNano()) }

func (c *cluster) view() *state.View { return c.Store.View() }

func (c *cluster) check(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// must commits an op.
func (c *cluster) must(op state.Op) {
	c.Helper()
	_, err := c.Propose(c.Context(), state.Command{Actor: ci.System, Op: op})
	c.check(err)
}

// try commits the op of a planner. A loop may have changed the state since, and the next round then plans again.
func (c *cluster) try(op state.Op) {
	c.Helper()
	_, err := c.Propose(c.Context(), state.Command{Actor: ci.System, Op: op})
	if ci.KindOf(err) != ci.Conflict {
		c.check(err)
	}
}

func (*cluster) wait(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (c *cluster) deliver(e forge.Event) {
	c.Helper()
	header, body := forgetest.Sign(e, secret)
	req := httptest.NewRequest(http.MethodPost, "/hooks/gitea", bytes.NewReader(body))
	req.Header = header
	res := httptest.NewRecorder()
	c.hooks.ServeHTTP(res, req)
	if res.Code != http.StatusAccepted {
		c.Fatalf("the delivery got status %d", res.Code)
	}
	c.wait(2 * time.Second)
}

func (c *cluster) read(ctx context.Context, commit string) (tree, error) {
	all, err := c.forge.AllFiles(ctx, repo, commit)
	files := tree{}
	for _, name := range all.Paths {
		text, err := c.forge.ReadFile(ctx, repo, commit, name, forge.MaxFileSize)
		if err != nil {
			return nil, err
		}
		files[name] = string(text)
	}
	return files, err
}

func (c *cluster) tree(commit string) tree {
	if c.trees[commit] == nil {
		files, err := c.read(c.Context(), commit)
		c.check(err)
		c.trees[commit] = files
	}
	return c.trees[commit]
}

func (c *cluster) listCommit(ctx context.Context, r *ci.Run) (list []reuse.File, _ error) {
	files, err := c.read(ctx, r.Source.SHA)
	for name, text := range files {
		list = append(list, reuse.File{Path: name, Content: text})
	}
	return list, err
}

func (c *cluster) activeRuns() (runs []*ci.Run) {
	c.view().ActiveRuns(func(r *ci.Run) bool {
		runs = append(runs, r)
		return true
	})
	return runs
}

// advance runs the engine and ends rollouts. It returns the queued attempts.
func (c *cluster) advance() (queued []state.AttemptRef) {
	for _, r := range c.activeRuns() {
		ops, _ := engine.Advance(c.view().Run(r.ID), now(), func() ci.AttemptID { return ci.AttemptID(id.New()) }, nil)
		for _, op := range ops {
			c.try(op)
		}
		synctest.Wait()
	}
	for _, s := range c.view().Services() {
		switch {
		case s.Removing:
			c.try(&state.ReconcileService{Key: s.Key, Version: s.Version, Delete: true})
		case s.Target != 0:
			c.try(&state.ReconcileService{Key: s.Key, Version: s.Version, Phase: service.PhaseSucceeded})
		}
	}
	c.wait(200 * time.Millisecond)
	for _, r := range c.activeRuns() {
		for _, s := range r.Steps {
			if s.State == ci.StepQueued && r.Cancel == nil {
				queued = append(queued, state.AttemptRef{Run: r.ID, Step: s.ID, Attempt: s.Last().ID})
			}
		}
	}
	return queued
}

// execute plays the scheduler and the agent for one attempt.
func (c *cluster) execute(ref state.AttemptRef) {
	c.must(&state.AssignAttempt{Run: ref.Run, Step: ref.Step, Attempt: ref.Attempt, Agent: "host"})
	r := c.view().Run(ref.Run)
	fence := r.Step(ref.Step).Last().Fence
	c.must(&state.AcceptAttempt{Run: ref.Run, Step: ref.Step, Attempt: ref.Attempt, Fence: fence, Agent: "host", Incarnation: 1})
	result := &state.ReportAttempt{
		Run: ref.Run, Step: ref.Step, Attempt: ref.Attempt, Fence: fence, Agent: "host", Incarnation: 1, Phase: state.PhaseFinal,
		Outcome: ci.AttemptSucceeded, Exited: true, ImageDigest: "sha256:" + digest, StartedAt: time.Now(), FinishedAt: time.Now(),
	}
	command, args, _ := strings.Cut(r.Workflow.Step(ref.Step).Run, " ")
	switch command {
	case "check":
		if !passes(strings.Fields(args), c.tree(r.Source.SHA)) {
			result.Outcome = ci.AttemptFailed
			result.Reason = ci.ReasonExitCode
			result.ExitCode = 1
		}
	case "upload":
		_, err := c.submitter.Append(c.Context(), ref, fence, []byte("[{ id: added-"+ref.Step+", run: check "+args+" }]"), spec.Options{})
		c.check(err)
	case "build":
		result.Outputs = map[string]string{"ref": "registry.test/api@sha256:" + id.Hash(r.Source.SHA)}
	}
	c.must(result)
	synctest.Wait()
}
