// Package api serves a coordinator's public API. docs/reference/api.md has examples.
//
// Handlers read a state.View, and change the state only by proposing commands. A follower forwards to the leader
// every call that is not marked AnyCoordinator.
package api

import (
	"context"
	"log/slog"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/actions/forgerunners"
	"github.com/slipway-ci/slipway/coordinator/aws/awscheck"
	"github.com/slipway-ci/slipway/coordinator/base/memcache"
	"github.com/slipway-ci/slipway/coordinator/builds/mirror"
	"github.com/slipway-ci/slipway/coordinator/builds/registry"
	"github.com/slipway-ci/slipway/coordinator/cluster/clocks"
	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger"
	"github.com/slipway-ci/slipway/coordinator/identity/auditkey"
	"github.com/slipway-ci/slipway/coordinator/runs/results"
	"github.com/slipway-ci/slipway/coordinator/runs/search"
	"github.com/slipway-ci/slipway/coordinator/runs/shardplan"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/runs/usage"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/diagnostics"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Store is the replicated state as the API reads it.
type Store interface {
	View() *state.View
	Watch() *state.Watcher
}

// Caller is the authenticated sender of a call.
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
	Path        logpath.Path
	Attempt     ci.AttemptID
	From        int64 // record number
	Tail        int   // begin this many records before the end instead
	Limit       int   // records
	Wait        time.Duration
	AcceptChunk bool // see logs.Query
	// Over reports whether the attempt has finished; see logs.Log.
	Over func() (whole ci.LogManifest, over bool)
}

// LogPage is a part of a log.
type LogPage struct {
	Records       []logpath.Record
	Next          int64
	End           bool
	Missing       int64 // see logs.Page
	Chunk         []byte
	Skip, InChunk int64
}

// Logs reads the logs and artifacts of attempts.
type Logs interface {
	Read(ctx context.Context, q LogQuery) (LogPage, error)
	ArtifactURL(ctx context.Context, p logpath.Path, name string, ttl time.Duration) (string, error)
	// PresignArtifact is ArtifactURL without the check that the object exists.
	PresignArtifact(ctx context.Context, p logpath.Path, name string, ttl time.Duration) (string, error)
	// Manifest returns ci.NotFound for an attempt without one.
	Manifest(ctx context.Context, p logpath.Path, digest string) (*logpath.Manifest, error)
	// Status returns an attempt's status.json, and whether it has one.
	Status(ctx context.Context, p logpath.Path) (logpath.Status, bool, error)
}

// Auth authenticates and authorizes calls, and provides the result of Config.Caller.
type Auth interface {
	connect.Interceptor
	// Known returns an error if a request lacks a valid token. It runs before the body is read.
	Known(*http.Request) error
	// Authorize checks the caller against the permission of another method.
	Authorize(ctx context.Context, method string) (context.Context, error)
}

// Proposer commits commands to the replicated log. ProposeAll submits several together, in order.
type Proposer interface {
	state.Proposer
	ProposeAll(ctx context.Context, cmds []state.Command) []error
}

// Explainer says why steps wait.
type Explainer interface {
	// Why returns the scheduler's wait reason for a queued step, or false if it has none.
	Why(run ci.RunID, step string) (ci.WaitReason, bool)
	// Pending returns a function that lists the steps that a pending step of r waits for.
	Pending(r *ci.Run) func(step string) []string
}

// OldEvents reads the events that were moved from the state to the bucket.
type OldEvents interface {
	// Behind returns one or more events after a cursor, or ci.NotFound.
	Behind(ctx context.Context, epoch uint64, c state.EventCursor) ([]state.PastEvent, error)
}

// Info describes this node for GetInfo.
type Info struct {
	Node       string // id
	S3Endpoint string
	Registry   string
}

// Config holds the dependencies of an API. All are required, except AgentSTSProblem.
type Config struct {
	Store    Store
	Proposer Proposer
	Caller   func(context.Context) Caller
	Logs     Logs
	// Uploads is the bucket that has the source archives.
	Uploads   objectstore.Bucket
	Explainer Explainer
	Orders    orders.Sender
	Joins     Joins
	Vault     Vault
	Results   *results.Reader
	TestLists shardplan.Lists
	// Public maps mux patterns to handlers that need no token.
	Public map[string]http.Handler
	// Install serves InstallPaths: what hosts need to become agents. It needs no token.
	Install      http.Handler
	InstallPaths []string
	// Cluster connects this node to the other coordinators.
	Cluster Cluster
	// Coordinators implements cluster administration.
	Coordinators Coordinators
	// Clocks returns the offsets of the nodes' clocks.
	Clocks func() clocks.Report
	// SnapshotSaved is called when a client has been sent a complete snapshot.
	SnapshotSaved func()
	// AuditVault encrypts the audit signing key.
	AuditVault auditkey.Vault
	// NewKeys returns the op that starts rotating the gossip key or the CA.
	NewKeys func(what string) (*state.RotateKeys, error)
	// Leader returns the leader's node address, or false if there is no leader.
	Leader  func() (addr string, ok bool)
	Old     OldEvents
	Archive Archive
	Audit   AuditExporter
	// Members returns the API URLs of the available members.
	Members func() []string
	// ImplicitEnvironment names an environment that no user asked for. CreateEnvironment may replace it while it is unused.
	ImplicitEnvironment string
	// Now is the cluster time.
	Now func() ci.ClusterTime
	// BucketProblem returns why this node cannot use the bucket, or nil.
	BucketProblem func() error
	// Scaling checks the drivers of pools, and forecasts their demand.
	Scaling Scaling
	// AgentSTSProblem returns why this node cannot issue S3 credentials to agents, or nil.
	// It is nil unless store.agent_sts is on.
	AgentSTSProblem func() error
	// Ready returns why the node cannot serve yet, or nil.
	Ready func() error
	Root  string // s3://bucket/prefix/<cluster id>
	// Fencing holds the lease timings against which a step's lost_after is validated.
	Fencing ci.Fencing
	Info    Info
	SignIn  SignIn
	Auth    Auth
	Log     *slog.Logger
	// Submitter creates runs.
	Submitter *submit.Submitter
	// RemoteWorkflows returns the reader of other repositories' reusable workflows for a run of repo.
	RemoteWorkflows func(ctx context.Context, tenant ci.TenantID, trust ci.Trust, repo string) actions.Reader
	// Links, Triggers and Webhooks serve linked repositories.
	Links    *links.Service
	Triggers *trigger.Service
	Webhooks http.Handler
	// ForgeRunners serves labels with the forges' own runners.
	ForgeRunners *forgerunners.Service
	// Pipelines takes promotions.
	Pipelines *pipeline.Service
	// PipelineConfig is what Pipelines was created with. Previews read repositories through it.
	PipelineConfig pipeline.Config
	// Images is the registry, which is served below /v2/.
	Images *registry.Registry
	// Mirror is the mirror of public images.
	Mirror *mirror.Mirror
	// Diagnostics and Metrics are the sources of this coordinator's part of `slipway doctor --bundle`.
	Diagnostics *diagnostics.Recorder
	Metrics     http.Handler
	// Usage is the history of attempts and flaky tests.
	Usage *usage.History
	// Backups is the bucket from which backups are downloaded.
	Backups objectstore.Bucket
	// StepFiles is the bucket from which the files in LOG_PATH are downloaded.
	StepFiles objectstore.Bucket
	// Caches is the bucket that has the remote caches.
	Caches objectstore.Bucket
	// Binaries holds the uploads and the binaries of agent upgrades.
	Binaries objectstore.Bucket
	// Templates reads the templates of resource types.
	Templates Templates
	// AWSAccounts and AWSChecks reach the accounts of environments.
	AWSAccounts AWSAccounts
	AWSChecks   *awscheck.Checker
	// Signer signs provenance statements.
	Signer Signer
	// TrustedProxies are the load balancers whose X-Forwarded-For names the client.
	TrustedProxies []netip.Prefix
	// PlainHTTP says that the API's listener has no TLS.
	PlainHTTP bool
	// PreferLevel raises the log level if every coordinator supports it. It may be nil.
	PreferLevel func(ctx context.Context, level int) error
	// Web serves the web UI at every path that the API does not use.
	Web http.Handler
}

// API implements the public services. Run must be running for long polls to wake.
type API struct {
	cfg     Config
	changes *changes
	search  *search.Index
	parsed  parseCache
	history historyCache
	// intactArchives has the versions of the source archives whose checksums are right, by key.
	intactArchives *memcache.Cache[string, objectstore.Object]
	editing        editLocks
	sent           *sentSteps
	// revoking keeps the last two admin tokens from being revoked concurrently.
	revoking sync.Mutex
	// sendTimeout is how long a stream's client may take to read one message. The stream is then closed, and the
	// client resumes from its last cursor.
	sendTimeout time.Duration
	// receiveTimeout is how long a client may take to send one message of a snapshot.
	receiveTimeout time.Duration
}

var (
	_ slipwayv1connect.RunServiceHandler   = (*API)(nil)
	_ slipwayv1connect.AdminServiceHandler = (*API)(nil)
	_ slipwayv1connect.EventServiceHandler = (*API)(nil)
)

// New returns an API.
func New(cfg Config) *API {
	return &API{
		cfg: cfg, changes: newChanges(), search: search.New(cfg.Store), sendTimeout: 20 * time.Second, receiveTimeout: 5 * time.Minute,
		intactArchives: memcache.New[string, objectstore.Object](maxIntactArchives),
		sent:           newSentSteps(),
	}
}

// Run wakes long polls until ctx ends, and then makes them return their current results.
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
			a.changes.notify(w.Changed())
		}
	}
}

// propose commits op on behalf of the caller. On success, the local state includes the change.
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
	return a.explainedContext(v, a.waitReasons(ctx))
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

// path returns the location of an assigned attempt's files in the bucket.
func (a *API) path(r *ci.Run, step string, at *ci.Attempt) logpath.Path {
	return logpath.Of(a.cfg.Root, r, step, at)
}
