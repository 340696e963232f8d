package coordinatord

import (
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/settings"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

// Settings is the configuration of `slipway coordinator`. `make docs` generates
// docs/reference/configuration.md and deploy/coordinator.yaml from the comments of its fields.
type Settings struct {
	// The node's data directory: its id, Raft log, snapshots, `token` and `ca.pem`.
	// Default: `/var/lib/slipway/coordinator`
	DataDir string `key:"data_dir"`
	// Failure zone. Voters are spread over zones, and a node without one counts as its own zone.
	// Example: eu-central-1a
	Zone string `key:"zone"`
	// API address for users, tools and webhooks. Plain HTTP on loopback, TLS elsewhere.
	// Default: `127.0.0.1:7070`
	Listen string `key:"listen"`
	// API URL advertised to clients.
	// Default: derived from `listen`
	// Example: https://ci.example.com
	APIAdvertise string `key:"api_advertise"`
	// URL of the cluster for webhooks and links. Set the same value on all coordinators. See docs/ci/triggers.md#public-url.
	// Default: the value of `api_advertise`
	// Example: https://ci.example.com
	PublicURL string `key:"public_url"`
	// Addresses and CIDR ranges of the HTTP load balancers whose `X-Forwarded-For` names the client, for the audit log and rate limits.
	// Set the same value on all coordinators. See docs/operate/load-balancer.md#client-addresses.
	// Example: [10.0.0.5, 10.0.8.0/28]
	TrustedProxies []string `key:"trusted_proxies"`
	// Issuer of ID tokens. Set the same value on all coordinators. AWS accepts no port in it.
	// See docs/security/id-tokens.md.
	// Default: the value of `public_url`
	// Example: https://oidc.ci.example.com
	IDTokenIssuer string `key:"id_token_issuer"`
	// Mutual TLS address for agents and other coordinators.
	// Default: `0.0.0.0:7071`
	NodeListen string `key:"node_listen"`
	// The node address advertised to agents and other coordinators.
	// Default: derived from `node_listen`
	// Example: 10.0.1.10:7071
	NodeAdvertise string `key:"node_advertise"`
	// Gossip address for TCP and UDP, as `IP:PORT`.
	// Default: `0.0.0.0:7072`
	GossipListen string `key:"gossip_listen"`
	// The gossip address advertised to other nodes, as `IP:PORT`.
	// Default: derived from `gossip_listen`
	// Example: 10.0.1.10:7072
	GossipAdvertise string `key:"gossip_advertise"`
	// Gossip addresses of coordinators. The list may include this node. Host names are resolved.
	// Example: [ci-1.internal:7072, ci-2.internal:7072, ci-3.internal:7072]
	Seeds []string `key:"seeds"`
	// Number of nodes that bootstrap the cluster: 1, 3 or 5. With 0, the node waits to be added to an existing cluster.
	// Ignored once the node is a member.
	// Default: 0 with `seeds` or a join token, otherwise required
	// Example: 3
	BootstrapExpect int `key:"bootstrap_expect"`
	// ID of the cluster that this coordinator belongs to. The coordinator does not start without that cluster's secret.
	// The installer sets it. See docs/operate/cluster.md#cluster-identity.
	// Example: 01mbfybcpgpgnm443r1xehjm6v
	ClusterID string `key:"cluster_id"`
	// The cluster secret from `slipway cluster init`, with mode 0600.
	// Default: `cluster.secret` in the data directory
	// Example: /var/lib/slipway/coordinator/cluster.secret
	SecretFile string `key:"secret_file"`
	// The keys that encrypt tenants' secrets. The coordinator creates the file; back it up. See docs/security/encryption-keys.md.
	// Default: `secrets.keys` in the data directory
	// Example: /var/lib/slipway/coordinator/secrets.keys
	SecretsKeyFile string `key:"secrets_key_file"`
	// Address of an external image registry, which `slipway whoami` shows. It does not affect the cluster's own registry.
	// Example: registry.internal:5000
	Registry string `key:"registry"`
	// Unauthenticated address for Prometheus `/metrics` and `/debug/pprof/`. Use a private address. See docs/operate/monitoring.md.
	// Example: 127.0.0.1:7073
	DebugListen string `key:"debug_listen"`
	// Multiplies Raft's timeouts, from 1 to 10: an election starts after this many times 300 ms of silence. Use 1 for the fastest
	// failover on dedicated hosts, and 3 across regions or on hosts with shared CPUs.
	// Default: `2`
	RaftMultiplier int `key:"raft_multiplier"`
	// Log entries after which Raft takes a snapshot, at least 128. It takes one sooner if the log would be slow to replay.
	// A lower value keeps the log smaller on disk and writes more snapshots.
	// Default: `8192`
	SnapshotEntries int `key:"raft_snapshot_entries"`
	// Memory that the coordinator may use, at least 512Mi. Set it on a shared host. See docs/operate/retention.md#memory.
	// Default: the host's memory, or the limit of the service or container
	// Example: 2Gi
	Memory settings.Size `key:"memory"`
	// Level of the coordinator's log on standard error: `debug`, `info`, `warn` or `error`.
	// Default: `info`
	LogLevel string `key:"log_level"`
	// Format of that log: `text`, or `json` for one object per line.
	// Default: `text`
	LogFormat string `key:"log_format"`
	// Lifetime of coordinator and agent certificates, from 30s to 144h. They are renewed at half their lifetime.
	// Default: `24h`
	NodeCertificates time.Duration `key:"node_certificates"`
	// How long after its certificate's expiry an agent may [rejoin](../operate/agent.md#rejoin-after-an-outage) without a token. `0s` turns that off.
	// Default: `336h`
	RejoinWindow time.Duration `key:"rejoin_window"`

	TLS struct {
		// The API's certificate for the names that it covers, reloaded when the file is replaced. For other names, clients need `ca.pem` from the data directory
		// (`--ca-file`, `SLIPWAY_CA_FILE`, or a context's `ca_file`).
		// Default: issued by the cluster's CA
		// Example: /etc/slipway/api.crt
		CertFile string `key:"cert_file"`
		// The private key of that certificate, reloaded with it.
		// Example: /etc/slipway/api.key
		KeyFile string `key:"key_file"`
	} `key:"tls"`

	Store struct {
		// URL of the object store. See docs/operate/cluster.md#object-stores.
		// Default: AWS S3
		// Example: https://s3.eu-central-1.amazonaws.com
		Endpoint string `key:"endpoint"`
		// The bucket's region.
		// Default: `AWS_REGION`, `AWS_DEFAULT_REGION`, the AWS profile's region if `store.access_key` is not set, or `us-east-1`
		// Example: eu-central-1
		Region string `key:"region"`
		// The bucket for logs, artifacts and archived runs. It must exist.
		// Default: required
		// Example: my-ci
		Bucket string `key:"bucket"`
		// Prefix of the cluster's keys in the bucket.
		// Example: slipway
		Prefix string `key:"prefix"`
		// Use path-style URLs (`http://minio.internal:9000/my-ci`). Set `false` for a store that supports only virtual-hosted
		// names (`my-ci.minio.internal`), which must resolve in DNS.
		// Default: `false` on AWS, otherwise `true`
		// Example: false
		PathStyle string `key:"path_style"`
		// Access key ID for the bucket.
		// Default: the standard `AWS_*` variables, files or instance role
		// Example: ""
		AccessKey string `key:"access_key"`
		// The secret key that belongs to `store.access_key`.
		// Example: ""
		SecretKey string `key:"secret_key"`
		// Do not send S3 credentials to joining agents. Each host then needs its own.
		// Default: `false`
		Withhold bool `key:"withhold_keys"`
		// ARN of the IAM role through which services use their buckets and other resources on AWS. See docs/delivery/cloud-resources.md#setting-up.
		// Example: arn:aws:iam::123456789012:role/slipway-buckets
		BucketRole string `key:"bucket_role"`
		// ARN of the IAM role as which CloudFormation creates the resources of services. See docs/delivery/cloud-resources.md#setting-up.
		// Example: arn:aws:iam::123456789012:role/slipway-stacks
		StackRole string `key:"stack_role"`
		// Give agents temporary credentials for their pool's tenants instead of the S3 keys.
		// See docs/security/isolation.md#temporary-s3-credentials.
		// Default: `false`
		// Example: true
		AgentSTS bool `key:"agent_sts"`
		// ARN of the IAM role for those credentials. Required on AWS. Needs `store.agent_sts`.
		// Example: arn:aws:iam::123456789012:role/slipway-agents
		AgentRole string `key:"agent_role"`
		// Lifetime of those credentials, from 15m to 12h. AWS allows at most 1h when the coordinators themselves run under a role.
		// Needs `store.agent_sts`.
		// Default: `1h`
		AgentSTSDuration time.Duration `key:"agent_sts_duration"`
	} `key:"store"`

	Membership struct {
		// Maximum number of voters: 1, 3, 5 or 7. See docs/operate/cluster.md#membership.
		// Default: `5`
		Voters int `key:"voters"`
		// How long a new member must keep up before it can vote.
		// Default: `10s`
		Stabilise time.Duration `key:"stabilise"`
		// How long a member may be silent before it is removed.
		// Default: `5m`
		DeadAfter time.Duration `key:"dead_after"`
	} `key:"membership"`

	Retention struct {
		// How long a finished run stays in memory before it is archived to the bucket, at least 10m.
		// See docs/operate/retention.md#retention.
		// Default: `720h`
		Runs time.Duration `key:"runs"`
		// Maximum number of finished runs in memory.
		// Default: `10000`
		MaxRuns int `key:"max_runs"`
		// How long an audit entry stays in memory before it is archived to the bucket, at least 10m.
		// Default: `2160h`
		Audit time.Duration `key:"audit"`
		// Maximum number of audit entries in memory.
		// Default: `100000`
		MaxAudit int `key:"max_audit"`
		// Events kept in memory, at most 100,000. Older ones are read from the bucket.
		// Default: `100000`
		MaxEvents int `key:"max_events"`
		// Maximum age of a remote cache, at least 10m. See docs/ci/caches.md#retention.
		// Default: `168h`
		Caches time.Duration `key:"caches"`
		// Maximum total size of each tenant's remote caches.
		// Default: `50Gi`
		MaxCaches settings.Size `key:"max_caches"`
		// How long an image without a tag or a release is kept after its last use, at least 1h.
		// See docs/delivery/registry.md#garbage-collection.
		// Default: `168h`
		Images time.Duration `key:"images"`
		// Maximum total size of the images of each tenant that has no image quota of its own. See docs/delivery/registry.md#quota.
		// Default: `20Gi`
		MaxImages settings.Size `key:"max_images"`
	} `key:"retention"`

	Agents struct {
		// Interval between an agent's heartbeats.
		// Default: `3s`
		Heartbeat time.Duration `key:"heartbeat"`
		// Silence after which an agent gets no new steps.
		// Default: `10s`
		SuspectAfter time.Duration `key:"suspect_after"`
		// Silence after which an agent's attempts are lost.
		// Default: `3m`
		LostAfter time.Duration `key:"lost_after"`
		// Silence after which a step with `on_disconnect: stop` is signaled. See docs/reference/workflow.md#disconnected-agents.
		// Default: `60s`
		SelfFence time.Duration `key:"self_fence"`
		// Time from that signal until the step is killed.
		// Default: `10s`
		FenceGrace time.Duration `key:"fence_grace"`
		// Silence after which an attempt of such a step is lost.
		// Default: `90s`
		LostAfterStop time.Duration `key:"lost_after_stop"`
		// Interval at which the liveness of agents is recorded in the replicated state, at most 5s.
		// Default: `5s`
		Checkpoint time.Duration `key:"checkpoint"`
	} `key:"agents"`

	Notify struct {
		// Private addresses and networks that may receive notifications. See docs/delivery/notifications.md#private-addresses.
		// Example: [10.20.0.0/16]
		AllowNetworks []string `key:"allow_networks"`
	} `key:"notify"`

	Network struct {
		// URL of the HTTP proxy for the bucket, forges, registries and other outside servers. It may have a password. See docs/operate/network.md.
		// Example: http://proxy.internal:3128
		Proxy string `key:"proxy"`
		// Hosts, domains and CIDR ranges to reach without that proxy.
		// Example: [.corp.example, 10.0.0.0/8]
		NoProxy hostnet.Hosts `key:"no_proxy"`
		// PEM file of CA certificates to trust beside the usual roots.
		// Example: /etc/slipway/network-ca.pem
		CAFile string `key:"ca_file"`
	} `key:"network"`

	OTLP struct {
		// URL of the OTLP/HTTP receiver of the traces of runs and promotions. See docs/operate/opentelemetry.md.
		// Example: http://collector.internal:4318
		Endpoint string `key:"endpoint"`
		// HTTP headers for that receiver, such as its credentials.
		// Example: {authorization: Bearer TOKEN}
		Headers map[string]string `key:"headers"`
	} `key:"otlp"`
}
