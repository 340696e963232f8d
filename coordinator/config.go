package coordinator

import (
	"cmp"
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/cluster/consensus"
	"github.com/slipway-ci/slipway/coordinator/fleet/join"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/runs/archive"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/diagnostics"
	"github.com/slipway-ci/slipway/shared/cluster/memorybudget"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// Config configures a coordinator.
type Config struct {
	Dir string // the data directory, for the Raft log, snapshots and the initial token; required
	// Listen is the API's address: HOST:PORT, with port 0 for any free one. The API serves plain HTTP on a
	// loopback address and TLS on others. It uses TLSCertFile if set, and otherwise a certificate issued by
	// Authority.
	Listen                  string
	TLSCertFile, TLSKeyFile string // PEM; read again when they are replaced
	// NodeListen is the address for agents and other coordinators, which use mutual TLS.
	NodeListen string
	// The addresses to advertise. They default to the listen addresses. APIAdvertise is a URL, and the others
	// are HOST:PORT.
	APIAdvertise, NodeAdvertise, GossipAdvertise string
	Zone                                         string // the node's availability zone; voters are spread over zones
	// PublicURL is where forges and users reach the cluster, such as a load balancer.
	// Empty is this node's API.
	PublicURL string
	// TrustedProxies are the load balancers whose X-Forwarded-For names the client.
	TrustedProxies []netip.Prefix
	// IDTokenIssuer replaces PublicURL as the issuer of steps' ID tokens.
	IDTokenIssuer string
	// LocalRepos lets a path on this host be linked as a repository. The agents must see the same path.
	LocalRepos bool
	// BootstrapExpect is the number of nodes without state that form a new cluster. With 1, this node
	// bootstraps immediately. With 0, it waits to be added to a cluster.
	BootstrapExpect int

	// Identity is the node's certificate. If it is nil, Authority, the cluster's CA, issues one.
	Identity  *pki.Source
	Authority *pki.Authority
	// NodeCertificates is the lifetime of node certificates; default 24 h. They are renewed halfway through
	// it.
	NodeCertificates time.Duration
	// RejoinWindow is how long after its certificate's expiry an agent may rejoin. The default is
	// DefaultRejoinWindow, and a negative value turns rejoining off.
	RejoinWindow time.Duration
	// SharedSettings are what `slipway coordinator install --join` adopts from this node, by configuration key.
	SharedSettings map[string]json.RawMessage

	Bucket objectstore.Config
	Prefix string // of every key in the bucket; may be empty
	// WithholdStoreKeys stops sending the S3 credentials to joining nodes. Each node then needs its own.
	WithholdStoreKeys bool
	// BucketRole is the ARN of the IAM role through which services use their buckets.
	BucketRole string
	// StackRole is the ARN of the IAM role as which CloudFormation creates the resources of services.
	StackRole string
	// AgentSTS gives agents temporary credentials that are limited to their pool's tenants,
	// instead of the bucket's keys. On AWS it needs AgentRole, the ARN of an IAM role.
	AgentSTS         bool
	AgentRole        string
	AgentSTSDuration time.Duration // default 1 h

	GossipBind string // IP:port, port 0 for any free one
	GossipKey  []byte // required
	// KeysRevision is the revision of the cluster secret that contains Authority and GossipKey. KeepSecret
	// persists a rotated secret; nil disables rotation. Rotation modifies Authority in place, so coordinators
	// must not share that value.
	KeysRevision uint64
	KeepSecret   func(*pki.Secret) error
	Seeds        func() []string // gossip addresses to join through; nil for none

	S3Endpoint string // shown to clients; default that of Bucket
	Registry   string // shown to clients; may be empty

	// ImageQuota limits the images of a tenant without its own quota, in bytes; default 20 GiB.
	ImageQuota int64
	// ImageRetention is how long an unused image without a tag or a release is kept; default 7 days.
	ImageRetention time.Duration
	// LocalRegistry, if set, receives a handler that serves the default tenant's images without
	// authentication. The caller serves it on the loopback address Registry.
	LocalRegistry func(http.Handler)
	// ReachRegistries lets the image mirror and the lookup of reused results connect to registries such as
	// Docker Hub. Without it, they reach only listed registries at loopback and private IP addresses.
	ReachRegistries bool

	// SecretsKeyFile holds the keys that encrypt secrets; default secrets.keys in Dir.
	SecretsKeyFile string

	// NotifyAllowNetworks are the non-public networks that may receive notifications.
	NotifyAllowNetworks []netip.Prefix
	// OTLPEndpoint, if set, is the OTLP/HTTP receiver of traces. OTLPHeaders are sent with each request.
	OTLPEndpoint string
	OTLPHeaders  map[string]string

	InitialGrants []string // the grants that the default tenant is created with
	// ImplicitEnvironment names the environment that `slipway dev` creates; see api.Config.
	ImplicitEnvironment string

	// DebugListen is the address that serves metrics and Go's profiler without authentication. Empty disables
	// it.
	DebugListen string

	// Profile holds the Raft timings. The default is consensus.Region, even for a single node, because others
	// may join later.
	Profile      consensus.Profile
	Membership   consensus.Membership
	Heartbeat    time.Duration // the agents' heartbeat interval; default 3 s
	SuspectAfter time.Duration // time without a heartbeat until an agent is marked silent; default 10 s
	Checkpoint   time.Duration // interval at which agents' heartbeat times are committed; default and maximum 5 s
	LostAfter    time.Duration // time without a heartbeat until an agent's attempts are lost; default 3 min
	Fencing      ci.Fencing    // timings for steps with on_disconnect: stop

	// SnapshotEntries is the number of Raft log entries between snapshots; 0 is the default.
	SnapshotEntries uint64

	// Retention limits the history that stays in the replicated state. Older history is only in the bucket.
	// Zero fields get their defaults.
	Retention archive.Policy
	// Memory is the number of bytes from which the limits of the history and the queue follow. It defaults to the host's.
	Memory int64

	// Settings are what `slipway doctor --bundle` shows of the configuration file. Optional.
	Settings diagnostics.Settings
	// Ready is called once the node serves a cluster with a leader; nil is allowed.
	Ready func(Info)
	Log   *slog.Logger

	inspect     func(*coordinator)                      // test hook: called once everything is wired
	forgeDriver func(forge.Config) (forge.Forge, error) // test hook: replaces the real forges
}

// Info holds the identity and the addresses of a running coordinator.
type Info struct {
	Node      string
	Cluster   string
	Listen    string // address of the API
	URL       string // advertised URL of the API
	NodeAddr  string // address of the node port
	Gossip    string // address to join through
	TokenFile string // path of the initial token
}

// maxCheckpoint must be shorter than the grace period that a new leader gives every agent.
const maxCheckpoint = 5 * time.Second

// withDefaults validates the configuration and fills in defaults.
func (c Config) withDefaults() (Config, error) {
	switch {
	case c.Dir == "":
		return c, ci.FieldErrorf(ci.Invalid, "dir", "cannot run a coordinator without a data directory")
	case c.Identity == nil && c.Authority == nil:
		return c, ci.FieldErrorf(ci.Invalid, "identity", "cannot run a coordinator without a certificate")
	case len(c.GossipKey) == 0:
		return c, ci.FieldErrorf(ci.Invalid, "gossip_key", "cannot run a coordinator without a gossip key")
	case c.Log == nil:
		return c, ci.FieldErrorf(ci.Invalid, "log", "cannot run a coordinator without a logger")
	}
	if err := CheckPublicURL(c.PublicURL); err != nil {
		return c, err
	}
	if err := CheckIDTokenIssuer(c.IDTokenIssuer); err != nil {
		return c, err
	}
	c.PublicURL, c.IDTokenIssuer = strings.TrimRight(c.PublicURL, "/"), strings.TrimRight(c.IDTokenIssuer, "/")
	c.NodeCertificates = cmp.Or(c.NodeCertificates, join.DefaultLife)
	c.Fencing = c.Fencing.WithDefaults()
	if err := c.Fencing.Check(c.Fencing.LostAfter); err != nil {
		return c, err
	}
	if c.Checkpoint > maxCheckpoint {
		return c, ci.FieldErrorf(ci.Invalid, "checkpoint",
			"the heartbeat checkpoint interval %s is too long: a new leader could mark an agent as lost too early; the maximum is %s",
			c.Checkpoint, maxCheckpoint)
	}
	memory := memorybudget.OrHost(c.Memory)
	c.Memory = int64(memory)
	c.Retention.MaxTotalBytes = cmp.Or(c.Retention.MaxTotalBytes, memory.History())
	c.Retention.MaxIdle = cmp.Or(c.Retention.MaxIdle, memory.IdleWorkflows())
	c.Retention = c.Retention.WithDefaults()
	dir, err := filepath.Abs(c.Dir)
	if err != nil {
		return c, ci.Errorf(ci.Invalid, "cannot use %q as the coordinator's data directory: %w", c.Dir, err)
	}
	c.Dir = dir
	if c.S3Endpoint == "" {
		c.S3Endpoint = c.Bucket.Endpoint
	}
	return c, nil
}

// CheckPublicURL validates a value of Config.PublicURL.
func CheckPublicURL(address string) error { return checkURL("public_url", address) }

// CheckIDTokenIssuer validates a value of Config.IDTokenIssuer.
func CheckIDTokenIssuer(address string) error { return checkURL("id_token_issuer", address) }

func checkURL(key, address string) error {
	u, err := url.Parse(address)
	if address != "" && (err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || u.User != nil || strings.ContainsAny(address, "?#<> ")) {
		return ci.FieldErrorf(ci.Invalid, key, "cannot use %s %q: it must be a URL like https://ci.example.com", key, ci.RedactRepo(address))
	}
	return nil
}

func (c Config) raftDir() string   { return filepath.Join(c.Dir, "raft") }
func (c Config) tokenFile() string { return filepath.Join(c.Dir, "token") }

func (c Config) secretsKeyFile() string {
	return cmp.Or(c.SecretsKeyFile, filepath.Join(c.Dir, "secrets.keys"))
}

// membership returns the Raft membership settings. They make the leader evict nodes that the state lists as
// removed.
func (c *coordinator) membership() consensus.Membership {
	m := c.cfg.Membership
	configured := m.Removed
	m.Removed = func(node string) bool {
		return c.store.View().Removed(node) != nil || (configured != nil && configured(node))
	}
	return m
}

func (c Config) profile() consensus.Profile {
	if c.Profile == (consensus.Profile{}) {
		return consensus.Region()
	}
	return c.Profile
}

// listen opens the API's listener.
func (c Config) listen() (net.Listener, error) {
	ln, err := net.Listen("tcp", c.Listen)
	if err != nil {
		return nil, ci.FieldErrorf(ci.Unavailable, "listen",
			"cannot listen on %s for the API: %w; choose another address with --listen (port 0 selects a free port)", c.Listen, err)
	}
	return ln, nil
}
