package coordinatord

import (
	"cmp"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/settings"
	"github.com/slipway-ci/slipway/coordinator"
	"github.com/slipway-ci/slipway/coordinator/cluster/consensus"
	"github.com/slipway-ci/slipway/coordinator/runs/archive"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/memorybudget"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
	"github.com/slipway-ci/slipway/shared/runs/otlp"
)

// minRetention leaves a finished run to those who watch it.
const minRetention = 10 * time.Minute

// maxEvents is the limit that the state itself has.
const maxEvents = 100_000

// With a shorter log, a follower that is briefly behind would need a whole snapshot.
const minSnapshotEntries = 128

// Shorter certificates could end while a cluster elects. That of an agent that left must end
// before the state forgets, after a week, to which pool it belongs.
const (
	minCertificate = 30 * time.Second
	maxCertificate = 6 * 24 * time.Hour
)

// unsetExpect tells a bootstrap_expect that nobody has set from 0.
const unsetExpect = -1

func coordinatorDefaults() *Settings {
	return &Settings{
		DataDir: "/var/lib/slipway/coordinator", Listen: "127.0.0.1:7070", NodeListen: "0.0.0.0:7071", GossipListen: "0.0.0.0:7072",
		BootstrapExpect: unsetExpect, RaftMultiplier: 2, LogLevel: "info", LogFormat: "text",
		RejoinWindow: coordinator.DefaultRejoinWindow,
	}
}

// Load reads the file, the environment and the flags, in the order in
// which each wins over the one before.
func Load(file string, set []string) (*Settings, error) {
	f := coordinatorDefaults()
	if err := settings.Load(settings.Source{File: file, Env: os.Environ(), Set: set}, f); err != nil {
		return nil, err
	}
	if f.SecretFile == "" {
		f.SecretFile = filepath.Join(f.DataDir, "cluster.secret")
	}
	return f, f.check()
}

func (f *Settings) check() error {
	for key, addr := range map[string]string{
		"listen": f.Listen, "node_listen": f.NodeListen, "gossip_listen": f.GossipListen,
		"node_advertise": f.NodeAdvertise, "gossip_advertise": f.GossipAdvertise, "debug_listen": f.DebugListen,
	} {
		if _, _, err := net.SplitHostPort(addr); err != nil && (addr != "" || strings.HasSuffix(key, "listen") && key != "debug_listen") {
			return ci.FieldErrorf(ci.Invalid, key, "cannot use %s %q: it must look like HOST:PORT", key, addr)
		}
	}
	for _, seed := range f.Seeds {
		if _, _, err := net.SplitHostPort(seed); err != nil {
			return ci.FieldErrorf(ci.Invalid, "seeds", "cannot use the seed %q: it must be the HOST:PORT of another coordinator's gossip port", seed)
		}
	}
	if err := hostnet.Settings(f.Network).Check(); err != nil {
		return err
	}
	if err := f.checkRoles(); err != nil {
		return err
	}
	if _, err := f.notifyNetworks(); err != nil {
		return err
	}
	if _, err := f.trustedProxies(); err != nil {
		return err
	}
	if err := otlp.Receiver(f.OTLP).Check(); err != nil {
		return err
	}
	if err := coordinator.CheckPublicURL(f.PublicURL); err != nil {
		return err
	}
	if err := coordinator.CheckIDTokenIssuer(f.IDTokenIssuer); err != nil {
		return err
	}
	if u, err := url.Parse(f.APIAdvertise); f.APIAdvertise != "" && (err != nil || u.Host == "") {
		return ci.FieldErrorf(ci.Invalid, "api_advertise", "cannot use api_advertise %q: it must be a URL like https://ci.example.com", f.APIAdvertise)
	}
	switch {
	case f.Store.Bucket == "":
		return ci.FieldErrorf(ci.Invalid, "store.bucket", "a coordinator needs store.bucket: the S3 bucket of logs and artifacts")
	case !slices.Contains([]string{"", "true", "false"}, f.Store.PathStyle):
		return ci.FieldErrorf(ci.Invalid, "store.path_style", "cannot use store.path_style %q: use true or false, or omit it to choose by the endpoint", f.Store.PathStyle)
	case f.RaftMultiplier < 1 || f.RaftMultiplier > 10:
		return ci.FieldErrorf(ci.Invalid, "raft_multiplier", "cannot use raft_multiplier %d: use 1 or 2 within a region, about 3 across regions, and 10 at most", f.RaftMultiplier)
	case f.SnapshotEntries != 0 && f.SnapshotEntries < minSnapshotEntries:
		return ci.FieldErrorf(ci.Invalid, "raft_snapshot_entries", "cannot use raft_snapshot_entries %d: the minimum is %d", f.SnapshotEntries, minSnapshotEntries)
	case f.Membership.Voters != 0 && f.Membership.Voters != 1 && f.Membership.Voters != 3 && f.Membership.Voters != 5 && f.Membership.Voters != 7:
		return ci.FieldErrorf(ci.Invalid, "membership.voters", "cannot use membership.voters %d: it must be 1, 3, 5 or 7", f.Membership.Voters)
	case f.Memory != 0 && f.Memory < memorybudget.Minimum:
		return ci.FieldErrorf(ci.Invalid, "memory", "cannot use a memory of %d bytes: the minimum is %dMi", f.Memory, memorybudget.Minimum>>20)
	case f.Retention.Runs != 0 && f.Retention.Runs < minRetention:
		return ci.FieldErrorf(ci.Invalid, "retention.runs", "cannot use retention.runs %s: the state keeps finished runs for at least %s", f.Retention.Runs, minRetention)
	case f.Retention.Audit != 0 && f.Retention.Audit < minRetention:
		return ci.FieldErrorf(ci.Invalid, "retention.audit", "cannot use retention.audit %s: the state keeps audit entries for at least %s", f.Retention.Audit, minRetention)
	case f.Retention.Caches != 0 && f.Retention.Caches < minRetention:
		return ci.FieldErrorf(ci.Invalid, "retention.caches", "cannot use retention.caches %s: the minimum is %s", f.Retention.Caches, minRetention)
	case f.Retention.Images != 0 && f.Retention.Images < time.Hour:
		return ci.FieldErrorf(ci.Invalid, "retention.images", "cannot use retention.images %s: the minimum is 1h", f.Retention.Images)
	case f.Retention.MaxRuns < 0 || f.Retention.MaxAudit < 0:
		return ci.FieldErrorf(ci.Invalid, "retention.max_runs", "cannot use retention.max_runs %d and retention.max_audit %d: they must be the numbers of runs and audit entries to keep", f.Retention.MaxRuns, f.Retention.MaxAudit)
	case f.Retention.MaxEvents < 0 || f.Retention.MaxEvents > maxEvents:
		return ci.FieldErrorf(ci.Invalid, "retention.max_events", "cannot use retention.max_events %d: use 1 to %d", f.Retention.MaxEvents, maxEvents)
	case f.NodeCertificates != 0 && (f.NodeCertificates < minCertificate || f.NodeCertificates > maxCertificate):
		return ci.FieldErrorf(ci.Invalid, "node_certificates", "cannot use node_certificates %s: it must be from %s to %s", f.NodeCertificates, minCertificate, maxCertificate)
	case f.RejoinWindow < 0:
		return ci.FieldErrorf(ci.Invalid, "rejoin_window", "cannot use rejoin_window %s: use a positive duration, or 0s to turn rejoining off", f.RejoinWindow)
	case f.ClusterID != "" && !id.Valid(f.ClusterID):
		return ci.FieldErrorf(ci.Invalid, "cluster_id", "cannot use cluster_id %q: it must be the ID that `slipway cluster status` shows", f.ClusterID)
	case f.BootstrapExpect < unsetExpect || f.BootstrapExpect > 7:
		return ci.FieldErrorf(ci.Invalid, "bootstrap_expect", "cannot use bootstrap_expect %d: it must be 1, 3 or 5, or 0 for a node that is added to a cluster", f.BootstrapExpect)
	}
	return nil
}

func (f *Settings) checkRoles() error {
	for _, r := range []struct{ key, arn, example string }{
		{"store.bucket_role", f.Store.BucketRole, "buckets"},
		{"store.agent_role", f.Store.AgentRole, "agents"},
		{"store.stack_role", f.Store.StackRole, "stacks"},
	} {
		if r.arn != "" && (!strings.HasPrefix(r.arn, "arn:") || !strings.Contains(r.arn, ":role/")) {
			return ci.FieldErrorf(ci.Invalid, r.key, "invalid %s %q: use the ARN of a role, such as arn:aws:iam::123456789012:role/%s", r.key, r.arn, r.example)
		}
	}
	if !f.Store.AgentSTS && (f.Store.AgentRole != "" || f.Store.AgentSTSDuration != 0) {
		return ci.FieldErrorf(ci.Invalid, "store.agent_sts", "store.agent_role and store.agent_sts_duration need store.agent_sts: true; set it, or remove them")
	}
	return nil
}

// expect says how many nodes found the cluster. A node whose operator did not say
// must not guess: guessed wrong, it would stand alone.
func (f *Settings) expect(joined bool) (int, error) {
	switch {
	case f.BootstrapExpect != unsetExpect:
		return f.BootstrapExpect, nil
	case joined || len(f.Seeds) > 0:
		return 0, nil
	}
	return 0, ci.FieldErrorf(ci.Invalid, "bootstrap_expect",
		"a coordinator needs bootstrap_expect: 1 for one that stands alone, 3 or 5 on each of the nodes that found a cluster together; or seeds, to join an existing cluster")
}

// pathStyle tells whether the bucket stands in the path of URLs. Amazon wants it before the
// host's name; of another endpoint nobody knows whether such names are there.
func (f *Settings) pathStyle() bool {
	if f.Store.PathStyle != "" || f.Store.Endpoint == "" {
		return f.Store.PathStyle == "true"
	}
	u, err := url.Parse(f.Store.Endpoint)
	return err == nil && !strings.HasSuffix(strings.TrimSuffix(u.Hostname(), ".cn"), ".amazonaws.com")
}

// Config is the coordinator's own; secrets and seeds come beside.
func (f *Settings) Config() coordinator.Config {
	c := coordinator.Config{
		Dir: f.DataDir, Zone: f.Zone, Listen: f.Listen, NodeListen: f.NodeListen, GossipBind: f.GossipListen,
		APIAdvertise: strings.TrimRight(f.APIAdvertise, "/"), NodeAdvertise: f.NodeAdvertise, GossipAdvertise: f.GossipAdvertise,
		SecretsKeyFile: f.SecretsKeyFile, PublicURL: f.PublicURL, IDTokenIssuer: f.IDTokenIssuer,
		TLSCertFile: f.TLS.CertFile, TLSKeyFile: f.TLS.KeyFile, Registry: f.Registry, DebugListen: f.DebugListen, NodeCertificates: f.NodeCertificates,
		RejoinWindow: cmp.Or(f.RejoinWindow, -1), // 0s turns it off
		Bucket: objectstore.Config{
			Endpoint: f.Store.Endpoint, Region: f.Store.Region, Bucket: f.Store.Bucket, PathStyle: f.pathStyle(),
			AccessKey: f.Store.AccessKey, SecretKey: f.Store.SecretKey,
		},
		Prefix: strings.Trim(f.Store.Prefix, "/"), WithholdStoreKeys: f.Store.Withhold, BucketRole: f.Store.BucketRole,
		StackRole:  f.Store.StackRole,
		Membership: consensus.Membership{Voters: f.Membership.Voters, Stabilise: f.Membership.Stabilise, DeadAfter: f.Membership.DeadAfter},
		Heartbeat:  f.Agents.Heartbeat, SuspectAfter: f.Agents.SuspectAfter, Checkpoint: f.Agents.Checkpoint, LostAfter: f.Agents.LostAfter,
		Retention: archive.Policy{Runs: f.Retention.Runs, MaxRuns: f.Retention.MaxRuns, Audit: f.Retention.Audit, MaxAudit: f.Retention.MaxAudit},
		Fencing:   ci.Fencing{SelfFence: f.Agents.SelfFence, Grace: f.Agents.FenceGrace, LostAfter: f.Agents.LostAfterStop},
	}
	c.Retention.Caches, c.Retention.MaxCacheBytes = f.Retention.Caches, int64(f.Retention.MaxCaches)
	c.Memory = int64(f.Memory)
	c.ImageRetention, c.ImageQuota = f.Retention.Images, int64(f.Retention.MaxImages)
	c.AgentSTS, c.AgentRole, c.AgentSTSDuration = f.Store.AgentSTS, f.Store.AgentRole, f.Store.AgentSTSDuration
	c.SnapshotEntries, c.Retention.MaxEvents = uint64(f.SnapshotEntries), f.Retention.MaxEvents
	c.NotifyAllowNetworks, _ = f.notifyNetworks() // check has validated them
	c.TrustedProxies, _ = f.trustedProxies()      // likewise
	c.OTLPEndpoint, c.OTLPHeaders = f.OTLP.Endpoint, f.OTLP.Headers
	c.ReachRegistries = ReachRegistries()
	c.SharedSettings = f.shared()
	if f.RaftMultiplier > 1 {
		c.Profile = consensus.Region().Times(f.RaftMultiplier)
	}
	return c
}
