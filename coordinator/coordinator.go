// Package coordinator assembles and runs one member of the cluster: Raft and the state, the servers for
// clients and nodes, and the leader's loops.
package coordinator

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/coordinator/actions/forgerunners"
	"github.com/slipway-ci/slipway/coordinator/actions/jobrouter"
	"github.com/slipway-ci/slipway/coordinator/actions/jobstorage"
	"github.com/slipway-ci/slipway/coordinator/api"
	"github.com/slipway-ci/slipway/coordinator/aws/awsaccess"
	"github.com/slipway-ci/slipway/coordinator/aws/awscheck"
	"github.com/slipway-ci/slipway/coordinator/aws/cloud"
	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/builds/mirror"
	"github.com/slipway-ci/slipway/coordinator/builds/registry"
	"github.com/slipway-ci/slipway/coordinator/cluster/bootstrap"
	"github.com/slipway-ci/slipway/coordinator/cluster/certs"
	"github.com/slipway-ci/slipway/coordinator/cluster/clocks"
	"github.com/slipway-ci/slipway/coordinator/cluster/consensus"
	"github.com/slipway-ci/slipway/coordinator/cluster/descriptors"
	"github.com/slipway-ci/slipway/coordinator/cluster/keys"
	"github.com/slipway-ci/slipway/coordinator/cluster/metrics"
	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/fleet/dispatch"
	"github.com/slipway-ci/slipway/coordinator/fleet/install"
	"github.com/slipway-ci/slipway/coordinator/fleet/join"
	"github.com/slipway-ci/slipway/coordinator/fleet/rollout"
	"github.com/slipway-ci/slipway/coordinator/fleet/scheduler"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/hosting/servicemetrics"
	"github.com/slipway-ci/slipway/coordinator/identity/auth"
	"github.com/slipway-ci/slipway/coordinator/identity/login"
	"github.com/slipway-ci/slipway/coordinator/identity/secrets"
	"github.com/slipway-ci/slipway/coordinator/runs/archive"
	"github.com/slipway-ci/slipway/coordinator/runs/engine"
	"github.com/slipway-ci/slipway/coordinator/runs/events"
	"github.com/slipway-ci/slipway/coordinator/runs/logs"
	"github.com/slipway-ci/slipway/coordinator/runs/results"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/runs/traces"
	"github.com/slipway-ci/slipway/coordinator/runs/usage"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/coordinator/web"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/base/systemd"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/diagnostics"
	"github.com/slipway-ci/slipway/shared/cluster/gossip"
	"github.com/slipway-ci/slipway/shared/cluster/memberhealth"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/addressbook"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/version"
)

// coordinator is one member of the cluster.
type coordinator struct {
	cfg            Config
	identity       pki.Identity
	root           string // s3://bucket/prefix/<cluster id>
	nodeAddr       string // advertised address of the node port
	apiAddr        string // advertised address of the API
	tls            *pki.Source
	certs          *certs.Node
	scheme         string // of the API: http or https
	bucket         *objectstore.S3
	health         bootstrap.BucketHealth
	host           atomic.Pointer[memberhealth.Report]
	wiredLinks     atomic.Pointer[links.Service] // consensus can ask for the health before repos is set
	agentSTS       *cloud.Agents                 // nil without Config.AgentSTS
	apiLn          net.Listener
	reserve        *descriptors.Listener
	store          *state.Store
	mux            *consensus.Mux
	gossip         *gossip.Gossip
	clocks         *clocks.Readings
	addresses      *addressbook.Book
	node           *consensus.Node
	sched          *scheduler.Scheduler
	engine         *engine.Engine
	dispatch       *dispatch.Service
	rollout        *rollout.Leader
	events         *events.Keeper
	vault          *secrets.Vault
	aws            *awsaccess.Client
	awsChecks      *awscheck.Checker
	releaser       *secrets.Releaser
	archive        *archive.Keeper
	results        *results.Reader
	usage          *usage.History
	logs           logTail
	submit         *submit.Submitter
	repos          repos
	pipelines      *pipeline.Service
	pipelineConfig pipeline.Config
	images         *registry.Registry
	mirror         *mirror.Mirror
	actionsJobs    *jobrouter.Mux
	forgeRunners   *forgerunners.Service
	api            *api.API
	metricSet      *metric.Set
	diagnostics    *diagnostics.Recorder

	jobStorage     *jobstorage.Service
	serviceMetrics *servicemetrics.Exporter
	metrics        *metrics.Metrics
	loops          *reconcile.Monitor
	traces         *traces.Exporter
	join           *join.Service
	refusals       auth.Refusals
	keys           keys.Ring
	rotator        *keys.Rotator
	urls           atomic.Pointer[[]string] // of the members' APIs
	started        chan struct{}            // closed once the local state has caught up with the committed log
}

// Run runs a coordinator until ctx ends.
func Run(ctx context.Context, cfg Config) error {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return err
	}
	var recorder *diagnostics.Recorder
	recorder, cfg.Log = diagnostics.New(cfg.Settings, cfg.Log)
	recorder.Hide(append(hostnet.Current().Secrets(), cfg.Bucket.AccessKey, cfg.Bucket.SecretKey)...)
	c := &coordinator{cfg: cfg, store: state.New(), started: make(chan struct{}), diagnostics: recorder}
	c.clocks = clocks.NewReadings(max(clockMemory, 2*cfg.Heartbeat))
	c.keys.Set(cfg.KeysRevision, cfg.GossipKey, nil)
	if err := c.open(ctx); err != nil {
		return errors.Join(err, c.closeEarly())
	}
	c.wire()
	defer c.bucket.Close()
	if cfg.inspect != nil {
		cfg.inspect(c)
	}

	// Components stop in reverse order. The comments give the reason for each position.
	var g lifecycle.Group
	g.Add("gossip", c.gossip.Run)      // announces the departure after everything else has stopped
	g.Add("node port", c.mux.Run)      // carries raft
	g.Add("raft", c.node.Run)          // stops after all proposers
	g.Add("mirror", c.mirror.Run)      // downloads for the node calls
	g.Add("leader", c.leadWhenElected) // runs until the servers have stopped
	g.Add("node calls", c.serveNodes)  // lets agents' calls in flight finish
	g.Add("joins", func(ctx context.Context) error { return c.join.Serve(ctx, c.mux.Join()) })
	g.Add("removals", c.disconnectRemoved)
	g.Add("queue index", c.sched.Follow)
	g.Add("dispatch", c.dispatch.Run) // closes the streams, so that agents reconnect elsewhere
	g.Add("keys", c.rotator.Follow)
	g.Add("members", c.pollMemberURLs)
	g.Add("clocks", c.askClocks)
	g.Add("addresses", c.saveAddresses)
	g.Add("wrapping keys", c.vault.SyncKeys)
	g.Add("api", func(ctx context.Context) error { return c.api.Serve(ctx, c.apiLn) })
	g.Add("long polls", c.api.Run) // ends the long polls first, or the API's shutdown would wait for them
	g.Add("certificate", c.certs.Renew)
	g.Add("host", c.watchHost)
	g.Add("first start", c.firstStart)
	if cfg.DebugListen != "" {
		g.Add("debug", c.serveDebug)
	}
	g.Add("bucket", c.checkStore)
	g.Add("bucket health", func(ctx context.Context) error { return c.health.Watch(ctx, c.marker()) })
	if c.agentSTS != nil {
		g.Add("STS health", c.agentSTS.Watch)
	}
	g.Add("hand over", c.transferOnShutdown) // transfers leadership before the components above stop
	g.Add("systemd", systemd.Service{Up: c.waitStartup, Pulse: func(context.Context) { c.node.Pulse() }, Log: cfg.Log}.Run)
	return g.Run(ctx)
}

// open acquires certificates, the bucket, listeners and the Raft node, so that errors occur before any
// component runs.
func (c *coordinator) open(ctx context.Context) error {
	cfg := c.cfg
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return ci.Errorf(ci.Invalid, "cannot create the coordinator's data directory: %w", err)
	}
	var err error
	c.certs, err = certs.Open(ctx, certs.Config{
		Identity: cfg.Identity, Authority: cfg.Authority, Life: cfg.NodeCertificates,
		NodeID:   func() (string, error) { return consensus.NodeID(cfg.raftDir()) },
		Names:    certs.Names{APIAdvertise: cfg.APIAdvertise, PublicURL: cfg.PublicURL, Listen: cfg.Listen, NodeAdvertise: cfg.NodeAdvertise, Seeds: cfg.Seeds},
		CertFile: cfg.TLSCertFile, KeyFile: cfg.TLSKeyFile, CAFile: filepath.Join(cfg.Dir, "ca.pem"), Log: cfg.Log,
	})
	if err != nil {
		return err
	}
	identity := c.certs.Source()
	c.tls, c.identity = identity, identity.Identity()
	identity.Refuse(c.checkRemoved)
	if c.bucket, err = objectstore.Open(ctx, cfg.Bucket); err != nil {
		return err
	}
	if region := c.bucket.Region(); region != "us-east-1" { // which nodes assume by default
		c.cfg.Bucket.Region = region // agents must sign for the same region
	}
	c.root = root(cfg, c.identity.Cluster)
	if err := c.checkBucketLocation(ctx); err != nil {
		return err
	}
	c.aws = awsaccess.New(c.bucket)
	if err := c.openAgentSTS(); err != nil {
		return err
	}
	if err := c.openAPI(); err != nil {
		return err
	}
	nodeLn, err := net.Listen("tcp", cfg.NodeListen)
	if err != nil {
		return ci.FieldErrorf(ci.Unavailable, "node_listen", "cannot listen on %s for nodes: %w", cfg.NodeListen, err)
	}
	if c.nodeAddr, err = certs.Reachable(nodeLn, cfg.NodeAdvertise, "node_advertise"); err != nil {
		return errors.Join(err, nodeLn.Close())
	}
	c.mux = consensus.NewMux(nodeLn, identity, cfg.Log)
	c.mux.LimitAgentsUntil(c.started)
	c.addresses = addressbook.Open(cfg.Dir, c.identity.Cluster)
	c.gossip, err = gossip.Start(gossip.Config{
		NodeName: c.identity.NodeID, Bind: cfg.GossipBind, Advertise: cfg.GossipAdvertise, Key: cfg.GossipKey, Cluster: c.identity.Cluster,
		Meta: gossip.Meta{
			Version: version.Version, Role: string(pki.RoleCoordinator), NodeID: c.identity.NodeID,
			NodeAddr: c.nodeAddr, Zone: cfg.Zone,
		},
		Seeds: c.seeds, Log: cfg.Log,
		OnClock: func(node string, wall time.Time) { c.clocks.Add(node, wall, clocks.Gossip) },
	})
	if err != nil {
		return errors.Join(err, nodeLn.Close())
	}
	c.node, err = consensus.Open(consensus.Config{
		Dir: cfg.raftDir(), ID: c.identity.NodeID, ClusterID: c.identity.Cluster,
		Listener: c.mux.Raft(), TLS: identity, Resolve: c.resolve,
		Expect: cfg.BootstrapExpect, Seen: c.discoveredPeers, Rejection: c.gossip.Rejection, Claim: c.marker().Claim,
		Addr: c.nodeAddr, Zone: cfg.Zone, API: c.apiURL(), Health: c.ownHealth, Clocks: c.clocks,
		Membership: c.membership(), Keys: c.keyStatus, Profile: cfg.profile(), Store: c.store, Log: cfg.Log,
		SnapshotEntries: cfg.SnapshotEntries, LastEpoch: c.epochs().Last,
	})
	if err != nil {
		return errors.Join(err, nodeLn.Close())
	}
	return nil
}

// openAPI opens the API's listener.
func (c *coordinator) openAPI() error {
	plain, err := c.cfg.listen()
	if err != nil {
		return err
	}
	c.reserve = descriptors.Reserve(plain)
	ln := c.reserve
	c.apiLn = ln // so that closeEarly closes it after an error
	if c.apiAddr, err = certs.Reachable(ln, "", "api_advertise"); err != nil && c.cfg.APIAdvertise == "" {
		return err
	}
	c.apiLn, c.scheme, err = c.certs.Secure(ln)
	if err != nil {
		return errors.Join(err, ln.Close())
	}
	return c.certs.WriteCA()
}

// apiURL is where clients reach this node.
func (c *coordinator) apiURL() string { return cmp.Or(c.cfg.APIAdvertise, c.scheme+"://"+c.apiAddr) }

// closeEarly releases the resources of a failed call to open.
func (c *coordinator) closeEarly() error {
	var errs []error
	if c.gossip != nil {
		errs = append(errs, c.gossip.Close())
	}
	if c.apiLn != nil {
		errs = append(errs, c.apiLn.Close())
	}
	if c.bucket != nil {
		c.bucket.Close()
	}
	return errors.Join(errs...)
}

func root(cfg Config, cluster string) string {
	r := logpath.Scheme + cfg.Bucket.Bucket + "/"
	if cfg.Prefix != "" {
		r += cfg.Prefix + "/"
	}
	return r + cluster
}

// resolve returns a coordinator's current node address according to gossip.
func (c *coordinator) resolve(nodeID string) (string, bool) {
	for _, m := range c.gossip.Members() {
		if m.Meta.NodeID == nodeID && m.Meta.NodeAddr != "" && m.Meta.Role == string(pki.RoleCoordinator) {
			return m.Meta.NodeAddr, true
		}
	}
	return "", false
}

// discoveredPeers returns the coordinators that gossip lists. Their metadata is not authenticated.
func (c *coordinator) discoveredPeers() []consensus.Seen {
	var all []consensus.Seen
	for _, m := range c.gossip.Members() {
		if m.Meta.Role == string(pki.RoleCoordinator) {
			all = append(all, consensus.Seen{ID: m.Meta.NodeID, Addr: m.Meta.NodeAddr})
		}
	}
	return all
}

// wire creates the components and connects them. Sibling packages do not import each other, so their
// dependencies are passed in here.
func (c *coordinator) wire() {
	cfg := c.cfg
	c.join = join.New(join.Config{
		Store: c.store, Proposer: c.node, Verify: c.node.Verify, Ready: c.checkStarted, Authority: cfg.Authority, Life: cfg.NodeCertificates,
		Kit: c.sharedCredentials, Refused: c.audit("node.admit"), Log: cfg.Log,
		RejoinWindow: cfg.RejoinWindow, RejoinRefused: c.audit("node.rejoin"), SharedSettings: cfg.SharedSettings,
	})
	c.dispatch = dispatch.New(dispatch.Config{
		Store: c.store, Proposer: c.node, Verify: c.node.Verify, Ready: c.checkStarted, Now: c.node.Now, Renew: c.join.Renew, Root: c.root, Mark: cfg.storeFor(pki.RoleAgent).Mark(),
		Members: dispatch.Members{
			InTerm: c.node.InTerm, Leader: c.node.LeaderID, WhileLeads: c.node.WhileLeads, Others: c.node.Others, Transport: c.node.Transport(),
		},
		Heartbeat: cfg.Heartbeat, SuspectAfter: cfg.SuspectAfter, Checkpoint: cfg.Checkpoint, Fencing: cfg.Fencing, Next: c.nextOps, Cloud: c.cloudIssuer(), Log: cfg.Log,
		OnClock: func(agent ci.AgentID, wall time.Time) { c.clocks.Add(string(agent), wall, clocks.Direct) },
	})
	c.rotator = &keys.Rotator{
		Ring: &c.keys, Store: c.store, Cluster: c.node, Authority: cfg.Authority, Token: c.starter(), Save: cfg.KeepSecret,
		UseGossip: c.gossip.UseKeys, Reissue: c.certs.Reissue, RenewAgents: c.dispatch.RenewKits,
		DeadAfter: cfg.Membership.DeadAfter, SuspectAfter: cfg.SuspectAfter, Log: cfg.Log,
		CertificateLife: max(join.DefaultLife, cfg.NodeCertificates), // the setting may have been longer before
	}
	reader := logs.New(logs.Config{Bucket: c.bucket, Tailer: c.dispatch, Log: cfg.Log})
	c.events = &events.Keeper{Archive: events.New(c.bucket, c.key("events")), Source: c.store, Log: cfg.Log, MaxEvents: cfg.Retention.MaxEvents, Proposer: c.node}
	seed := func() []byte { return c.store.View().Cluster().Seed }
	c.archive = &archive.Keeper{Archive: archive.New(c.bucket, c.root, seed), Source: c.store, Proposer: c.node, Policy: cfg.Retention, Log: cfg.Log}
	c.sched = scheduler.New(scheduler.Deps{Store: c.store, Proposer: c.node, Now: c.node.Now, Log: cfg.Log, Reachable: c.dispatch.Reachable})
	c.engine = engine.New(engine.Deps{
		Source: c.store, Proposer: c.node, Now: c.node.Now, NewID: id.New,
		Heard: c.dispatch.Heard, Status: reader, Root: c.root, LostAfter: cfg.LostAfter, LostAfterStop: cfg.Fencing.LostAfter,
		StoppedWithin: cfg.Fencing.Least(), Explain: c.waitMessage, Log: cfg.Log,
	})
	c.rollout = rollout.New(rollout.Deps{Store: c.store, Proposer: c.node, Now: c.node.Now, Ask: c.dispatch.AskProgram, Log: cfg.Log})
	guard := auth.New(auth.Config{
		Ready: c.checkStarted,
		Token: func(hash string) *ci.Token { return c.store.View().TokenByHash(hash) },
		Users: c.store.View,
		Now:   c.node.Now, Refused: c.audit("token.use"), Audit: c.node,
		Hint: "to get one, run `slipway login` or ask an admin (a new cluster's initial token is in " + cfg.tokenFile() + " on the coordinator's host)",
		Log:  cfg.Log,
	})
	c.vault = secrets.NewVault(secrets.Config{
		Store: c.store, Proposer: c.node, Now: c.node.Now, KeyFile: cfg.secretsKeyFile(), Peers: c.node.Others, Transport: c.node.Transport(), Log: cfg.Log,
		RegistryRoles: c.aws,
	})
	c.archive.Archive.Vault = c.vault
	c.archive.Archive.Term = c.termName
	issuer := &secrets.Issuer{Vault: c.vault, URL: c.issuerURL}
	c.releaser = &secrets.Releaser{Vault: c.vault, Issuer: issuer}
	c.submit = submit.New(submit.Config{
		Store: c.store, Proposer: c.node, First: c.nextOps, Now: c.node.Now, Uploads: c.bucket, Root: c.root, Seal: c.vault.Seal,
		UploadWarnings: c.uploadWarnings, Lacks: c.lackedCommits, Memory: cfg.Memory,
	})
	c.results = results.New(c.bucket, c.root)
	c.wireUsage()
	c.wireCertificates()
	c.wireMetrics()
	c.wireImages(guard)
	c.wireMirror()
	c.logs = logTail{reader, c.root}
	c.wireRepos()
	c.wirePipelines()
	c.wireActionsJobs()
	c.wireForgeRunners()
	c.awsChecks = c.newAWSChecker()
	c.api = api.New(api.Config{
		Submitter: c.submit, Store: c.store, Proposer: c.node, Caller: caller, Logs: logReader{reader}, Uploads: c.bucket,
		Install: c.installer().Handler(cfg.Log), InstallPaths: install.Paths, Binaries: c.bucket, Web: web.Handler(),
		Old: c.events.Archive, Archive: archiveReader{c.archive.Archive}, Explainer: explainer{c.sched}, Orders: c.dispatch, Joins: c, Cluster: c.apiCluster(), Coordinators: c.node, Leader: c.node.Leader, Members: c.memberURLs, Now: c.node.Now, Ready: c.ready, Root: c.root, Fencing: cfg.Fencing,
		NewKeys: c.rotator.Begin, BucketProblem: c.health.Problem, AgentSTSProblem: c.agentSTSProblem(), SnapshotSaved: c.metrics.SnapshotSaved,
		Results: c.results, TestLists: c.testLists(), Audit: c.archive.Archive, AuditVault: c.vault, Pipelines: c.pipelines, PipelineConfig: c.pipelineConfig, Images: c.images, Signer: issuer,
		PlainHTTP: c.scheme == "http", Vault: c.vault, Templates: c.cloudFormation(), Backups: c.bucket, StepFiles: c.bucket, Caches: c.bucket,
		AWSAccounts: c.aws, AWSChecks: c.awsChecks, Scaling: scaling{c}, Mirror: c.mirror, Usage: c.usage, Clocks: c.compareClocks,
		PreferLevel: c.node.PreferLevel,
		Diagnostics: c.diagnostics, Metrics: c.metricSet.Handler(),
		Public: map[string]http.Handler{
			api.SchemaPattern:              api.SchemaHandler(),
			"GET " + secrets.DiscoveryPath: issuer, "GET " + secrets.JWKSPath: issuer,
		},
		Links: c.repos.links, Triggers: c.repos.triggers, Webhooks: c.repos.webhooks, RemoteWorkflows: c.remoteWorkflows, ForgeRunners: c.forgeRunners,
		Info: api.Info{Node: c.identity.NodeID, S3Endpoint: cfg.S3Endpoint, Registry: cfg.Registry},
		SignIn: login.New(login.Config{
			View: c.store.View, Proposer: c.node, Vault: c.vault, PublicURL: c.publicURL(), Ready: c.checkStarted, Refused: c.audit("user.sign_in_refused"),
			CatchUp: c.node.CatchUp,
		}),
		Auth: guard, TrustedProxies: cfg.TrustedProxies, ImplicitEnvironment: cfg.ImplicitEnvironment,
		Log: cfg.Log,
	})
}

// nextOps asks the engine for the next ops of a run whose latest change is not committed yet.
func (c *coordinator) nextOps(r *ci.Run) []state.Op {
	began := time.Now()
	ops, _ := engine.Advance(r, c.node.Now(), func() ci.AttemptID { return ci.AttemptID(id.New()) },
		func() bool { return time.Since(began) >= engine.Turn })
	return ops
}

// checkStarted returns an error until the log has been replayed. A partial state would reject valid tokens
// and lack acknowledged runs.
func (c *coordinator) checkStarted() error {
	select {
	case <-c.started:
		return nil
	default:
		return ci.Errorf(ci.Unavailable, "the coordinator is starting: it has not read its log yet; try again")
	}
}

// waitStartup returns when systemd may report the service as started. Operators start members one at a time,
// so the first cannot wait for a quorum: a member of a new cluster returns immediately, and others wait for
// at most startupTimeout.
func (c *coordinator) waitStartup(ctx context.Context) {
	if c.cfg.BootstrapExpect > 1 && !c.node.HasState() {
		return
	}
	select {
	case <-c.started:
	case <-time.After(startupTimeout):
	case <-ctx.Done():
	}
}

// ready returns why the node cannot serve, or nil.
func (c *coordinator) ready() error {
	if err := c.checkStarted(); err != nil {
		return err
	}
	if _, ok := c.node.Leader(); !ok {
		return ci.Errorf(ci.Unavailable, "the cluster has no leader")
	}
	if c.store.View().Cluster().ID == "" {
		return ci.Errorf(ci.Unavailable, "this coordinator has not received the cluster's state yet")
	}
	return nil
}
