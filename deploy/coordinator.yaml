## Settings of "slipway coordinator". To change one, remove the "# " before its key,
## and before the key's section if it has one. Each value is the default or an example.
## A variable SLIPWAY_<KEY> overrides this file. See "slipway docs reference/configuration".
## "make docs" generates this example.

## The node's data directory: its id, Raft log, snapshots, token and ca.pem.
# data_dir: /var/lib/slipway/coordinator

## Failure zone. Voters are spread over zones, and a node without one counts as its own zone.
# zone: eu-central-1a

## API address for users, tools and webhooks. Plain HTTP on loopback, TLS elsewhere.
# listen: 127.0.0.1:7070

## API URL advertised to clients. Default: derived from listen.
# api_advertise: https://ci.example.com

## URL of the cluster for webhooks and links. Set the same value on all coordinators. See
## "slipway docs ci/triggers#public-url". Default: the value of api_advertise.
# public_url: https://ci.example.com

## Addresses and CIDR ranges of the HTTP load balancers whose X-Forwarded-For names the client,
## for the audit log and rate limits. Set the same value on all coordinators. See
## "slipway docs operate/load-balancer#client-addresses".
# trusted_proxies: [10.0.0.5, 10.0.8.0/28]

## Issuer of ID tokens. Set the same value on all coordinators. AWS accepts no port in it. See
## "slipway docs security/id-tokens". Default: the value of public_url.
# id_token_issuer: https://oidc.ci.example.com

## Mutual TLS address for agents and other coordinators.
# node_listen: 0.0.0.0:7071

## The node address advertised to agents and other coordinators. Default: derived from
## node_listen.
# node_advertise: 10.0.1.10:7071

## Gossip address for TCP and UDP, as IP:PORT.
# gossip_listen: 0.0.0.0:7072

## The gossip address advertised to other nodes, as IP:PORT. Default: derived from
## gossip_listen.
# gossip_advertise: 10.0.1.10:7072

## Gossip addresses of coordinators. The list may include this node. Host names are resolved.
# seeds: [ci-1.internal:7072, ci-2.internal:7072, ci-3.internal:7072]

## Number of nodes that bootstrap the cluster: 1, 3 or 5. With 0, the node waits to be added to
## an existing cluster. Ignored once the node is a member. Default: 0 with seeds or a join
## token, otherwise required.
# bootstrap_expect: 3

## ID of the cluster that this coordinator belongs to. The coordinator does not start without
## that cluster's secret. The installer sets it. See
## "slipway docs operate/cluster#cluster-identity".
# cluster_id: 01mbfybcpgpgnm443r1xehjm6v

## The cluster secret from slipway cluster init, with mode 0600. Default: cluster.secret in the
## data directory.
# secret_file: /var/lib/slipway/coordinator/cluster.secret

## The keys that encrypt tenants' secrets. The coordinator creates the file; back it up. See
## "slipway docs security/encryption-keys". Default: secrets.keys in the data directory.
# secrets_key_file: /var/lib/slipway/coordinator/secrets.keys

## Address of an external image registry, which slipway whoami shows. It does not affect the
## cluster's own registry.
# registry: registry.internal:5000

## Unauthenticated address for Prometheus /metrics and /debug/pprof/. Use a private address. See
## "slipway docs operate/monitoring".
# debug_listen: 127.0.0.1:7073

## Multiplies Raft's timeouts, from 1 to 10: an election starts after this many times 300 ms of
## silence. Use 1 for the fastest failover on dedicated hosts, and 3 across regions or on hosts
## with shared CPUs.
# raft_multiplier: 2

## Log entries after which Raft takes a snapshot, at least 128. It takes one sooner if the log
## would be slow to replay. A lower value keeps the log smaller on disk and writes more
## snapshots.
# raft_snapshot_entries: 8192

## Memory that the coordinator may use, at least 512Mi. Set it on a shared host. See
## "slipway docs operate/retention#memory". Default: the host's memory, or the limit of the
## service or container.
# memory: 2Gi

## Level of the coordinator's log on standard error: debug, info, warn or error.
# log_level: info

## Format of that log: text, or json for one object per line.
# log_format: text

## Lifetime of coordinator and agent certificates, from 30s to 144h. They are renewed at half
## their lifetime.
# node_certificates: 24h

## How long after its certificate's expiry an agent may rejoin
## ("slipway docs operate/agent#rejoin-after-an-outage") without a token. 0s turns that off.
# rejoin_window: 336h

# tls:
##   The API's certificate for the names that it covers, reloaded when the file is replaced. For
##   other names, clients need ca.pem from the data directory (--ca-file, SLIPWAY_CA_FILE, or a
##   context's ca_file). Default: issued by the cluster's CA.
#   cert_file: /etc/slipway/api.crt

##   The private key of that certificate, reloaded with it.
#   key_file: /etc/slipway/api.key

# store:
##   URL of the object store. See "slipway docs operate/cluster#object-stores". Default: AWS S3.
#   endpoint: https://s3.eu-central-1.amazonaws.com

##   The bucket's region. Default: AWS_REGION, AWS_DEFAULT_REGION, the AWS profile's region if
##   store.access_key is not set, or us-east-1.
#   region: eu-central-1

##   The bucket for logs, artifacts and archived runs. It must exist. Default: required.
#   bucket: my-ci

##   Prefix of the cluster's keys in the bucket.
#   prefix: slipway

##   Use path-style URLs (http://minio.internal:9000/my-ci). Set false for a store that supports
##   only virtual-hosted names (my-ci.minio.internal), which must resolve in DNS. Default: false
##   on AWS, otherwise true.
#   path_style: false

##   Access key ID for the bucket. Default: the standard AWS_* variables, files or instance
##   role.
#   access_key: ""

##   The secret key that belongs to store.access_key.
#   secret_key: ""

##   Do not send S3 credentials to joining agents. Each host then needs its own.
#   withhold_keys: false

##   ARN of the IAM role through which services use their buckets and other resources on AWS.
##   See "slipway docs delivery/cloud-resources#setting-up".
#   bucket_role: arn:aws:iam::123456789012:role/slipway-buckets

##   ARN of the IAM role as which CloudFormation creates the resources of services. See
##   "slipway docs delivery/cloud-resources#setting-up".
#   stack_role: arn:aws:iam::123456789012:role/slipway-stacks

##   Give agents temporary credentials for their pool's tenants instead of the S3 keys. See
##   "slipway docs security/isolation#temporary-s3-credentials". Default: false.
#   agent_sts: true

##   ARN of the IAM role for those credentials. Required on AWS. Needs store.agent_sts.
#   agent_role: arn:aws:iam::123456789012:role/slipway-agents

##   Lifetime of those credentials, from 15m to 12h. AWS allows at most 1h when the coordinators
##   themselves run under a role. Needs store.agent_sts.
#   agent_sts_duration: 1h

# membership:
##   Maximum number of voters: 1, 3, 5 or 7. See "slipway docs operate/cluster#membership".
#   voters: 5

##   How long a new member must keep up before it can vote.
#   stabilise: 10s

##   How long a member may be silent before it is removed.
#   dead_after: 5m

# retention:
##   How long a finished run stays in memory before it is archived to the bucket, at least 10m.
##   See "slipway docs operate/retention#retention".
#   runs: 720h

##   Maximum number of finished runs in memory.
#   max_runs: 10000

##   How long an audit entry stays in memory before it is archived to the bucket, at least 10m.
#   audit: 2160h

##   Maximum number of audit entries in memory.
#   max_audit: 100000

##   Events kept in memory, at most 100,000. Older ones are read from the bucket.
#   max_events: 100000

##   Maximum age of a remote cache, at least 10m. See "slipway docs ci/caches#retention".
#   caches: 168h

##   Maximum total size of each tenant's remote caches.
#   max_caches: 50Gi

##   How long an image without a tag or a release is kept after its last use, at least 1h. See
##   "slipway docs delivery/registry#garbage-collection".
#   images: 168h

##   Maximum total size of the images of each tenant that has no image quota of its own. See
##   "slipway docs delivery/registry#quota".
#   max_images: 20Gi

# agents:
##   Interval between an agent's heartbeats.
#   heartbeat: 3s

##   Silence after which an agent gets no new steps.
#   suspect_after: 10s

##   Silence after which an agent's attempts are lost.
#   lost_after: 3m

##   Silence after which a step with on_disconnect: stop is signaled. See
##   "slipway docs reference/workflow#disconnected-agents".
#   self_fence: 60s

##   Time from that signal until the step is killed.
#   fence_grace: 10s

##   Silence after which an attempt of such a step is lost.
#   lost_after_stop: 90s

##   Interval at which the liveness of agents is recorded in the replicated state, at most 5s.
#   checkpoint: 5s

# notify:
##   Private addresses and networks that may receive notifications. See
##   "slipway docs delivery/notifications#private-addresses".
#   allow_networks: [10.20.0.0/16]

# network:
##   URL of the HTTP proxy for the bucket, forges, registries and other outside servers. It may
##   have a password. See "slipway docs operate/network".
#   proxy: http://proxy.internal:3128

##   Hosts, domains and CIDR ranges to reach without that proxy.
#   no_proxy: [.corp.example, 10.0.0.0/8]

##   PEM file of CA certificates to trust beside the usual roots.
#   ca_file: /etc/slipway/network-ca.pem

# otlp:
##   URL of the OTLP/HTTP receiver of the traces of runs and promotions. See
##   "slipway docs operate/opentelemetry".
#   endpoint: http://collector.internal:4318

##   HTTP headers for that receiver, such as its credentials.
#   headers: {authorization: Bearer TOKEN}
