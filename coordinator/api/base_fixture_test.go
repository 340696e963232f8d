package api

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/builds/mirror"
	"github.com/slipway-ci/slipway/coordinator/builds/registry"
	"github.com/slipway-ci/slipway/coordinator/cluster/clocks"
	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/identity/auth"
	"github.com/slipway-ci/slipway/coordinator/identity/login"
	"github.com/slipway-ci/slipway/coordinator/runs/archive"
	"github.com/slipway-ci/slipway/coordinator/runs/engine"
	"github.com/slipway-ci/slipway/coordinator/runs/events"
	"github.com/slipway-ci/slipway/coordinator/runs/logs"
	"github.com/slipway-ci/slipway/coordinator/runs/results"
	"github.com/slipway-ci/slipway/coordinator/runs/shardplan"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/runs/usage"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestMain(m *testing.M) { needs.NoLeaks(m) }

const patience = 30 * time.Second

// newLog returns a proposer whose cluster time advances by a second with each entry.
func newLog(store *state.Store) *statetest.Proposer {
	return &statetest.Proposer{Store: store, Separate: true, Stamp: func(index uint64) state.Stamp {
		return state.Stamp{Wall: time.Now().UTC(), Cluster: ci.ClusterTime(index) * ci.ClusterTime(time.Second)}
	}}
}

// quietAgents never answer, so that every log is read from the bucket.
type quietAgents struct{ asked *atomic.Int64 }

func (q quietAgents) Tail(context.Context, ci.AttemptID, int64, int, time.Duration) ([]logpath.Record, int64, bool, error) {
	q.asked.Add(1)
	return nil, 0, false, ci.Errorf(ci.Unavailable, "no agent")
}

func (quietAgents) Order(context.Context, ci.AgentID, *pb.AgentOrder, time.Duration) (*pb.AnswerRequest, error) {
	return nil, ci.Errorf(ci.Unavailable, "no agent")
}

// adapter adapts logs.Reader to Logs, as package coordinator does.
type adapter struct{ *logs.Reader }

func (a adapter) Read(ctx context.Context, q LogQuery) (LogPage, error) {
	p, err := a.Reader.Read(ctx, logs.Log{Path: q.Path, Attempt: q.Attempt, Over: q.Over},
		logs.Query{From: q.From, Tail: q.Tail, Limit: q.Limit, Wait: q.Wait, AcceptChunk: q.AcceptChunk})
	return LogPage(p), err
}

func (b *fixture) seed() []byte { return b.store.View().Cluster().Seed }

// oldRuns adapts archive.Archive to Archive, as package coordinator does.
type oldRuns struct{ *archive.Archive }

func (a oldRuns) Runs(ctx context.Context, q ArchiveQuery) ([]*ci.Run, ci.RunID, error) {
	return a.Archive.Runs(ctx, archive.Query(q))
}

type explainer struct{ why map[string]ci.WaitReason }

func (e explainer) Why(_ ci.RunID, step string) (ci.WaitReason, bool) {
	w, ok := e.why[step]
	return w, ok
}

func (explainer) Pending(r *ci.Run) func(string) []string { return engine.Pending(r) }

// singleMember is a cluster that this node leads.
func singleMember() Cluster {
	current := func(context.Context) error { return nil }
	return Cluster{
		Leader:    func() (string, bool) { return "n1", true },
		Leads:     func() bool { return true },
		Patiently: func(_ context.Context, call func() bool) { call() },
		Applied:   func(context.Context, uint64) error { return errors.New("the log has no such entry") },
		CatchUp:   current, Verify: current, HeardLeader: time.Now,
	}
}

// keylessVault encrypts by discarding the plaintext.
type keylessVault struct{ discardingVault }

func (keylessVault) MissingKeys() []string { return nil }

// noDrivers has no forecast.
type noDrivers struct{ Scaling }

func (noDrivers) Forecast(*state.View) (scale.Forecast, bool) { return scale.Forecast{}, false }

// fixture is an API with a store, a bucket and a real server.
type fixture struct {
	t       *testing.T
	log     *statetest.Proposer
	store   *state.Store
	bucket  *objectstoretest.Fake
	api     *API
	url     string
	client  *http.Client
	why     explainer
	leader  bool
	readyIs atomic.Pointer[error]
	asked   atomic.Int64 // how often an agent was asked for a log
	stop    func()

	runs  slipwayv1connect.RunServiceClient // of an admin of every tenant
	admin slipwayv1connect.AdminServiceClient
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	b := &fixture{t: t, store: state.New(), bucket: objectstoretest.Memory(), leader: true, client: &http.Client{Transport: &http.Transport{}}}
	b.why.why = map[string]ci.WaitReason{}
	b.log = newLog(b.store)
	quiet := slog.New(slog.DiscardHandler)
	guard := auth.New(auth.Config{Token: func(h string) *ci.Token { return b.store.View().TokenByHash(h) }, Users: b.store.View, Log: quiet})
	now := func() ci.ClusterTime { return b.store.View().Stamp().Cluster }
	b.api = New(Config{
		Submitter: submit.New(submit.Config{Store: b.store, Proposer: b.log, First: queueImmediately, Now: now, Uploads: b.bucket, Root: "s3://bucket/p/c1"}),
		Pipelines: pipeline.New(pipeline.Config{Store: b.store, Proposer: b.log, Log: quiet}),
		Cluster:   singleMember(), Vault: keylessVault{}, Scaling: noDrivers{}, Web: http.NotFoundHandler(), Webhooks: http.NotFoundHandler(),
		Members:         func() []string { return nil },
		Clocks:          func() clocks.Report { return clocks.Report{} },
		SnapshotSaved:   func() {},
		BucketProblem:   func() error { return nil },
		RemoteWorkflows: func(context.Context, ci.TenantID, ci.Trust, string) actions.Reader { return nil },
		Results:         results.New(b.bucket, "s3://bucket/p/c1"), TestLists: shardplan.Lists{Bucket: b.bucket, Root: "s3://bucket/p/c1"},
		Links: links.New(links.Config{Store: b.store, Proposer: b.log}),
		Store: b.store, Proposer: b.log, Orders: quietAgents{}, Caches: b.bucket,
		Caller: func(ctx context.Context) Caller { return Caller(auth.From(ctx)) },
		Logs:   adapter{logs.New(logs.Config{Bucket: b.bucket, Tailer: quietAgents{&b.asked}, Log: quiet})}, Uploads: b.bucket, StepFiles: b.bucket,
		Old: events.New(b.bucket, "p/c1/events"), Archive: oldRuns{archive.New(b.bucket, "s3://bucket/p/c1", b.seed)}, Explainer: &b.why, Leader: func() (string, bool) { return "127.0.0.1:1", b.leader },
		Now: now, Ready: b.ready,
		Audit: archive.New(b.bucket, "s3://bucket/p/c1", b.seed),
		Usage: usage.New(usage.Config{Bucket: b.bucket, Prefix: "p/c1/usage/", View: b.store.View, Results: results.New(b.bucket, "s3://bucket/p/c1"), Log: quiet}),
		Root:  "s3://bucket/p/c1", Info: Info{Node: "n1", S3Endpoint: "http://s3", Registry: "localhost:5000"},
		SignIn: login.New(login.Config{View: b.store.View, Proposer: b.log, PublicURL: "http://localhost", Ready: b.ready}),
		Images: registry.New(registry.Config{
			Bucket: b.bucket, Prefix: "p/c1/", Source: b.store, Proposer: b.log, Ready: b.ready, Metrics: metric.New(), Log: quiet,
			CatchUp: func(context.Context) error { return nil }, URLs: func() []string { return []string{"https://ci.example.com"} },
			User: func(r *http.Request, token string) (registry.Caller, error) {
				p, err := guard.Authenticate(r, token)
				return registry.Caller{Actor: p.Actor, Role: p.Role, Tenant: p.Tenant, Access: p.Access}, err
			},
		}),
		Mirror: mirror.New(mirror.Config{
			Bucket: b.bucket, Prefix: "p/c1/mirror/", Offline: true, Metrics: metric.New(), Log: quiet,
			Settings: func() state.ImageMirror { return state.ImageMirrorOf(b.store.View()) },
		}),
		Backups: b.bucket, Binaries: b.bucket,
		Auth: guard, Log: quiet,
	})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b.url = "http://" + ln.Addr().String()
	tasks := lifecycle.NewTasks(context.Background())
	tasks.Go("api", func(ctx context.Context) {
		var g lifecycle.Group
		g.Add("serve", func(ctx context.Context) error { return b.api.Serve(ctx, ln) })
		g.Add("changes", b.api.Run)
		if err := g.Run(ctx); err != nil {
			t.Errorf("api: %v", err)
		}
	})
	var once sync.Once
	b.stop = func() { once.Do(func() { _ = tasks.Stop() }) }
	t.Cleanup(func() {
		b.client.CloseIdleConnections()
		b.stop()
	})
	b.do(&state.InitCluster{ID: "c1", Seed: []byte("seed")})
	b.do(&state.CreateTenant{Tenant: ci.Tenant{ID: ci.DefaultTenant, Grants: []string{ci.GrantDockerRaw}}})
	b.do(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop", MaxQueued: 3}})
	b.runs, b.admin = b.as("ada", ci.RoleAdmin, "")
	return b
}

// queueImmediately is submit.Config.First. It queues one step by name, as the engine does for steps without dependencies.
func queueImmediately(r *ci.Run) []state.Op {
	if r.Step("at-once") == nil {
		return nil
	}
	return []state.Op{&state.QueueAttempt{Run: r.ID, Step: "at-once", Attempt: ci.AttemptID(id.New()), Generation: r.Step("at-once").Generation}}
}

// ready is Config.Ready.
func (b *fixture) ready() error {
	if err := b.readyIs.Load(); err != nil {
		return *err
	}
	return nil
}

// notReady makes the node report that it cannot serve.
func (b *fixture) notReady(err error) { b.readyIs.Store(&err) }

// as returns clients with a new token.
func (b *fixture) as(user string, role ci.Role, tenant ci.TenantID) (slipwayv1connect.RunServiceClient, slipwayv1connect.AdminServiceClient) {
	b.t.Helper()
	secret := "secret-" + user
	b.do(&state.CreateToken{Token: ci.Token{ID: ci.TokenID(id.New()), Hash: auth.Hash(secret), User: user, Role: role, Tenant: tenant}})
	set := connect.UnaryInterceptorFunc(func(next connect.UnaryFunc) connect.UnaryFunc {
		return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
			req.Header().Set("Authorization", "Bearer "+secret)
			return next(ctx, req)
		}
	})
	opts := connect.WithInterceptors(wire.ClientErrors(), set)
	return slipwayv1connect.NewRunServiceClient(b.client, b.url, opts), slipwayv1connect.NewAdminServiceClient(b.client, b.url, opts)
}

func (b *fixture) do(op state.Op) {
	b.t.Helper()
	if _, err := b.log.Propose(b.t.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
		b.t.Fatalf("%s: %v", op.Name(), err)
	}
}

const twoSteps = `
version: 1
name: main
description: two steps
params:
  suite: { type: choice, options: [fast, full], default: fast }
defaults: { executor: process, timeout: 10m }
steps:
  - id: build
    run: make
  - id: test
    run: make test
`

// submit starts a run of twoSteps.
func (b *fixture) submit(edit ...func(*pb.SubmitRunRequest)) *pb.Run {
	b.t.Helper()
	req := &pb.SubmitRunRequest{WorkflowYaml: twoSteps, File: "main.yaml"}
	for _, e := range edit {
		e(req)
	}
	res, err := b.runs.SubmitRun(b.t.Context(), req)
	if err != nil {
		b.t.Fatal(err)
	}
	return res.GetRun()
}

func (b *fixture) get(run string) *pb.Run {
	b.t.Helper()
	res, err := b.runs.GetRun(b.t.Context(), &pb.GetRunRequest{Run: run})
	if err != nil {
		b.t.Fatal(err)
	}
	return res.GetRun()
}

// attempt gives a step an attempt that an agent has accepted.
func (b *fixture) attempt(run, step string) *ci.Attempt {
	b.t.Helper()
	if b.store.View().Agent("a1") == nil {
		b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "a1", Name: "builder", BootID: "b", Slots: 9}})
	}
	at := ci.AttemptID(id.New())
	b.do(&state.QueueAttempt{Run: ci.RunID(run), Step: step, Attempt: at})
	b.do(&state.AssignAttempt{Run: ci.RunID(run), Step: step, Attempt: at, Agent: "a1"})
	got := b.store.View().Run(ci.RunID(run)).Step(step).Attempt(at)
	b.do(&state.AcceptAttempt{Run: ci.RunID(run), Step: step, Attempt: at, Fence: got.Fence, Agent: "a1"})
	return got
}

// finish ends an attempt and its step.
func (b *fixture) finish(run, step string, at *ci.Attempt, exit int, artifacts ...ci.Artifact) {
	b.t.Helper()
	outcome, end, why := ci.AttemptSucceeded, ci.StepPassed, ci.ReasonNone
	if exit != 0 {
		outcome, end, why = ci.AttemptFailed, ci.StepFailed, ci.ReasonExitCode
	}
	b.do(&state.ReportAttempt{
		Run: ci.RunID(run), Step: step, Attempt: at.ID, Fence: at.Fence, Agent: "a1", Phase: state.PhaseFinal,
		Outcome: outcome, Reason: why, Exited: true, ExitCode: exit, Artifacts: artifacts,
	})
	r := b.store.View().Run(ci.RunID(run))
	b.do(&state.EndStep{Run: r.ID, Step: step, Generation: r.Step(step).Generation, State: end, Reason: why, Result: at.ID})
}

// put writes an object.
func (b *fixture) put(key string, data []byte) {
	b.t.Helper()
	if _, err := b.bucket.Put(b.t.Context(), key, bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{}); err != nil {
		b.t.Fatal(err)
	}
}

// post sends a JSON request, as curl would.
func (b *fixture) post(path, token, body string, header ...string) (int, string) {
	b.t.Helper()
	req, err := http.NewRequestWithContext(b.t.Context(), http.MethodPost, b.url+path, strings.NewReader(body))
	if err != nil {
		b.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	res, err := b.client.Do(req)
	if err != nil {
		b.t.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }()
	data, err := io.ReadAll(res.Body)
	if err != nil {
		b.t.Fatal(err)
	}
	return res.StatusCode, string(data)
}

// wantErr checks kind and text of an error.
func wantErr(t *testing.T, what string, err error, kind ci.Kind, text string) {
	t.Helper()
	if err == nil || ci.KindOf(err) != kind || !strings.Contains(err.Error(), text) {
		t.Errorf("%s: got %v, want %s with %q", what, err, kind, text)
	}
}

var someSHA = strings.Repeat("ab", 20)

var someSum = hex.EncodeToString(bytes.Repeat([]byte{0xcd}, 32))
