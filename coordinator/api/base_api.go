// Package api serves the API: what people and their tools ask of a coordinator.
// docs/reference/api.md shows it by example.
package api

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/internal/auditkey"
	"github.com/slipway-ci/slipway/coordinator/internal/awscheck"
	"github.com/slipway-ci/slipway/coordinator/internal/builds/mirror"
	"github.com/slipway-ci/slipway/coordinator/internal/registry"
	"github.com/slipway-ci/slipway/coordinator/internal/runs/search"
	"github.com/slipway-ci/slipway/coordinator/internal/runs/shardplan"
	"github.com/slipway-ci/slipway/coordinator/internal/runs/usage"
	"github.com/slipway-ci/slipway/coordinator/links"
	"github.com/slipway-ci/slipway/coordinator/pipeline"
	"github.com/slipway-ci/slipway/coordinator/results"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/coordinator/submit"
	"github.com/slipway-ci/slipway/coordinator/trigger"
	"github.com/slipway-ci/slipway/internal/actions"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/logpath"
	"github.com/slipway-ci/slipway/shared/objectstore"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Store is the replicated state as the API reads it.
type Store interface {
	View() *state.View
	Watch() *state.Watcher
}

// Caller is who a call came from.
type Caller struct {
	Actor  ci.Actor
	Role   ci.Role
	Tenant ci.TenantID // the only one visible; empty is every tenant
	// Access is set if the rights come from a user's role bindings. Role and
	// Tenant are then its Summary for the called method.
	Access *ci.Access
}

// LogQuery says which part of an attempt's log to read.
type LogQuery struct {
	Path    logpath.Path
	Attempt ci.AttemptID
	From    int64 // record number
	Tail    int   // begin this many records before the end instead
	Limit   int   // records
	Wait    time.Duration
	// Over is as logs.Log has it.
	Over func() (whole ci.LogManifest, over bool)
}

// LogPage is a part of a log.
type LogPage struct {
	Records []logpath.Record
	Next    int64
	End     bool
	Missing int64 // as logs.Page has it
}

// Logs reads what attempts leave behind.
type Logs interface {
	Read(ctx context.Context, q LogQuery) (LogPage, error)
	ArtifactURL(ctx context.Context, p logpath.Path, name string, ttl time.Duration) (string, error)
}

// Uploads is where source archives go.
type Uploads interface {
	Stat(ctx context.Context, key string) (objectstore.Object, error)
	PutURL(ctx context.Context, key string, ttl time.Duration) (string, error)
}

// Proposer puts commands through the log, of which several travel together and in
// their order.
type Proposer interface {
	state.Proposer
	ProposeAll(ctx context.Context, cmds []state.Command) []error
}

// Explainer says why steps wait.
type Explainer interface {
	// Why is the scheduler's word on a queued step; false when it has none.
	Why(run ci.RunID, step string) (ci.WaitReason, bool)
	// Pending answers which steps a pending step of the run waits for.
	Pending(r *ci.Run) func(step string) []string
}

// Orders reaches agents over their sessions.
type Orders interface {
	// Order returns the agent's answer, or its refusal as an error.
	Order(ctx context.Context, agent ci.AgentID, o *pb.AgentOrder, wait time.Duration) (*pb.AnswerRequest, error)
}

// OldEvents are those that the state has no room for.
type OldEvents interface {
	// Behind returns some events that follow a cursor, at least one, or ci.NotFound.
	Behind(ctx context.Context, epoch uint64, c state.EventCursor) ([]state.PastEvent, error)
}

// Info is what GetInfo says of this node.
type Info struct {
	Node       string // id
	S3Endpoint string
	Registry   string
}

// Config is what an API needs.
type Config struct {
	// First tells what a new run needs at once, for the entry of the log that makes it;
	// nil leaves that to the engine.
	First     func(*ci.Run) []state.Op
	Store     Store
	Proposer  Proposer
	Caller    func(context.Context) Caller
	Logs      Logs
	Uploads   Uploads
	Explainer Explainer
	Orders    Orders
	Joins     Joins // nil: nobody can join
	Vault     Vault
	Results   *results.Reader
	TestLists shardplan.Lists
	// Public maps mux patterns to handlers that need no token.
	Public map[string]http.Handler
	// Install serves InstallPaths: what hosts need to become agents. It needs no token.
	Install      http.Handler
	InstallPaths []string
	// Cluster is the other members.
	Cluster Cluster
	// Coordinators is what operators see and do of the cluster.
	Coordinators Coordinators
	// SnapshotSaved is called when a client has been sent a complete snapshot. Optional.
	SnapshotSaved func()
	// AuditVault encrypts the audit signing key.
	AuditVault auditkey.Vault
	// NewKeys makes the change that begins to replace a secret of the cluster.
	NewKeys func(what string) (*state.RotateKeys, error)
	// Leader names the leader's node address; false without one.
	Leader  func() (addr string, ok bool)
	Old     OldEvents
	Archive Archive
	Audit   AuditExporter // nil: AuditService is not served
	// Members names the URLs of the API of all members that are up; nil for none.
	Members func() []string
	// ImplicitEnvironment names an environment that no user asked for. CreateEnvironment may replace it while it is unused.
	ImplicitEnvironment string
	// Now is the cluster time.
	Now func() ci.ClusterTime
	// BucketProblem returns why this node cannot use the bucket, or nil. Optional.
	BucketProblem func() error
	// Scaling is optional. Without it, pools cannot be scaled.
	Scaling Scaling
	// AgentSTSProblem returns why this node cannot issue S3 credentials to agents, or nil.
	// It is nil unless store.agent_sts is on.
	AgentSTSProblem func() error
	// Ready returns why the node cannot serve yet, or nil.
	Ready func() error
	Root  string // s3://bucket/prefix/<cluster id>
	// Fencing is what lost_after of a workflow's steps must fit.
	Fencing ci.Fencing
	Info    Info
	SignIn  SignIn              // nil: no browser sessions
	Auth    connect.Interceptor // who calls and may; Caller then knows
	// Known returns why a call has no good token, before it is read.
	Known func(*http.Request) error
	Log   *slog.Logger
	// Submitter creates runs. If it is nil, New builds one from the fields above.
	Submitter *submit.Submitter
	// RemoteWorkflows returns the reader of other repositories' reusable workflows for a run of repo. Optional.
	RemoteWorkflows func(ctx context.Context, tenant ci.TenantID, trust ci.Trust, repo string) actions.Reader
	// Links, Triggers and Webhooks serve linked repositories. Set all or none.
	Links    *links.Service
	Triggers *trigger.Service
	Webhooks http.Handler
	// Pipelines takes promotions. If it is nil, New builds one that reads no repositories.
	Pipelines *pipeline.Service
	// PipelineConfig is what Pipelines was created with. Previews read repositories through it.
	PipelineConfig pipeline.Config
	// Images is the registry, which is served below /v2/. Optional.
	Images *registry.Registry
	// Mirror is the mirror of public images. Optional.
	Mirror *mirror.Mirror
	// Usage is the history of attempts and flaky tests. Optional.
	Usage *usage.History
	// Backups is the bucket from which backups are downloaded. Optional.
	Backups objectstore.Bucket
	// StepFiles is the bucket from which the files in LOG_PATH are downloaded. Optional.
	StepFiles objectstore.Bucket
	// Caches is the bucket that has the remote caches. Optional.
	Caches objectstore.Bucket
	// Templates reads the templates of resource types. Optional.
	Templates Templates
	// AWSAccounts and AWSChecks reach the accounts of environments. Optional.
	AWSAccounts AWSAccounts
	AWSChecks   *awscheck.Checker
	// Signer signs provenance statements. Optional.
	Signer Signer
	// PlainHTTP says that the API's listener has no TLS.
	PlainHTTP bool
	// Web serves the web UI at every path that the API does not use. Optional.
	Web http.Handler
}

// API serves RunService, AdminService, EventService and ClusterService. Its long polls wake while Run runs.
type API struct {
	cfg     Config
	changes *changes
	search  *search.Index
	parsed  parseCache
	history historyCache
	// revoking keeps the last two admin tokens from being revoked concurrently.
	revoking sync.Mutex
	// readerPatience is how long a reader of a stream may take for one message.
	// After that its stream is cut, and it goes on from the last cursor it has read.
	readerPatience time.Duration
}

var (
	_ slipwayv1connect.RunServiceHandler   = (*API)(nil)
	_ slipwayv1connect.AdminServiceHandler = (*API)(nil)
	_ slipwayv1connect.EventServiceHandler = (*API)(nil)
)

// New returns an API.
func New(cfg Config) *API {
	if cfg.Submitter == nil {
		cfg.Submitter = submit.New(submit.Config{
			Store: cfg.Store, Proposer: cfg.Proposer, First: cfg.First, Now: cfg.Now, Uploads: cfg.Uploads, Root: cfg.Root,
		})
	}
	if cfg.Pipelines == nil {
		cfg.Pipelines = pipeline.New(pipeline.Config{Store: cfg.Store, Proposer: cfg.Proposer, Log: cfg.Log})
	}
	return &API{cfg: cfg, changes: newChanges(), search: search.New(cfg.Store), readerPatience: 20 * time.Second}
}

// Run wakes long polls until ctx ends; then it ends them, each with what it has.
func (a *API) Run(ctx context.Context) error {
	defer a.changes.stop()
	defer a.search.Close()
	w := a.cfg.Store.Watch()
	defer w.Close()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-w.C():
			a.changes.tell(w.Changed())
		}
	}
}

// propose puts a caller's op through the log. When it returns, the state here
// shows it.
func (a *API) propose(ctx context.Context, key string, op state.Op) error {
	c, err := command(key, a.cfg.Caller(ctx).Actor, op)
	if err == nil {
		_, err = a.cfg.Proposer.Propose(ctx, c)
	}
	return err
}

func command(key string, actor ci.Actor, op state.Op) (state.Command, error) {
	if len(key) > maxKey {
		return state.Command{}, ci.FieldErrorf(ci.Invalid, "idempotency_key", "the idempotency key has %d bytes, the limit is %d", len(key), maxKey)
	}
	return state.Command{Key: key, Actor: actor, Op: op}, nil
}

const maxKey = 256 // bytes

// render turns a run into its message.
func (a *API) render(ctx context.Context, v *state.View, r *ci.Run) *pb.Run {
	m := wire.Run(r, a.runContext(ctx, v))
	m.Altered = alteredPass(r)
	for _, s := range m.GetSteps() {
		for _, at := range s.GetAttempts() {
			if at.GetZone() == "" && at.GetAgentId() != "" {
				_, at.Zone = knownHost(v, ci.AgentID(at.GetAgentId()))
			}
		}
	}
	return m
}

func (a *API) runContext(ctx context.Context, v *state.View) wire.RunContext {
	return a.explainedContext(v, a.whys(ctx))
}

func (a *API) explainedContext(v *state.View, why func(ci.RunID, string) (ci.WaitReason, bool)) wire.RunContext {
	var of *ci.Run
	var pending func(string) []string
	return wire.RunContext{
		AgentName: func(id ci.AgentID) string {
			name, _ := knownHost(v, id)
			return name
		},
		LogPath: func(r *ci.Run, step string, at *ci.Attempt) string { return a.path(r, step, at).String() },
		Wait: func(r *ci.Run, s *ci.StepRun) *ci.WaitReason {
			if of != r {
				of, pending = r, a.cfg.Explainer.Pending(r)
			}
			return a.wait(r, s, pending, why)
		},
	}
}

// path is where an assigned attempt's files lie.
func (a *API) path(r *ci.Run, step string, at *ci.Attempt) logpath.Path {
	return logpath.Of(a.cfg.Root, r, step, at)
}
