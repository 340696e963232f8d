## Settings of "slipway agent run". To change one, remove the "# " before its key,
## and before the key's section if it has one. Each value is the default or an example.
## A variable SLIPWAY_<KEY> overrides this file. See "slipway docs reference/configuration".
## "make docs" generates this example.

## Directory for the journal, log spool, git mirrors, workspaces and caches. It has the same
## path inside containers. Each agent needs its own. Default: /var/lib/slipway/agent as root,
## otherwise $XDG_STATE_HOME/slipway/agent.
# data_dir: /var/lib/slipway/agent

## Display name, unique among live agents. Default: the host name.
# name: build-17

## The host's zone. The agent prefers coordinators in the same zone. Also sets the tag zone.
# zone: eu-central-1a

## Queues to take steps from.
# queues: [default]

## Tags that steps can require. They override the detected tags: os, arch, hostname, cpu
## (cores), memory (whole GiB, such as 31Gi), docker (version), private_engines and without_*
## (why a feature is missing), instance_type and EC2's instance_id (if the firmware or
## cloud-init recorded them in a file). The join token's tags override both.
# tags: { disk: nvme }

## How steps may run: docker, process or both. process runs steps as the agent's user, and is
## required for repositories and submodules that are host directories. A process step that uses
## a Docker socket also needs docker here.
# executors: [docker]

## Maximum number of concurrent steps. Default: one per core, at least 2.
# slots: 8

# capacity:
##   Cores that steps may reserve, such as 7.5 or 7500m. Default: the host's.
#   cpu: "7.5"

##   Memory that steps may reserve. Default: the host's.
#   memory: 28Gi

##   Disk space that steps may reserve. Default: the host's.
#   disk: 200Gi

# network:
##   URL of the HTTP proxy for the agent and everything that it starts. It may have a password.
##   See "slipway docs operate/network".
#   proxy: http://proxy.internal:3128

##   Hosts, domains and CIDR ranges to reach without that proxy.
#   no_proxy: [.corp.example, 10.0.0.0/8]

##   PEM file of CA certificates to trust beside the usual roots.
#   ca_file: /etc/slipway/network-ca.pem

## Environment variables for every step, such as GOPROXY. If a step has a proxy, its S3 endpoint
## and the host are added to NO_PROXY and no_proxy.
# step_env: { GOPROXY: "https://goproxy.internal" }

## A shell command that tests this host. While it fails, the agent is unhealthy and takes no
## steps. See "slipway docs operate/agent#health-command".
# health_command: nvidia-smi && mountpoint /mnt/shared

## Pause between two runs of health_command. It also runs at the start, and after a step has
## failed.
# health_interval: 1m

## Time after which health_command is killed and counts as failed.
# health_timeout: 30s

# disk:
##   Disk usage in percent at which cleanup starts. See "slipway docs operate/disk-cleanup".
#   start: 75

##   Disk usage in percent at which recently used data is deleted too.
#   hard: 85

##   Disk usage in percent at which new steps are refused.
#   refuse: 90

##   Free space below which new steps are refused, at most a quarter of the disk.
#   min_free: 2Gi

##   Free space that is enough regardless of the percentage.
#   roomy: 50Gi

##   How long data counts as recently used.
#   fresh: 1h

##   Size limits per kind of data, regardless of free space. slipway agent df lists the kinds.
#   caps: { cache: 50Gi, mirror: 20Gi }

## Which Docker data cleanup may delete: pulled, used or all. See
## "slipway docs operate/disk-cleanup#docker-images".
# reclaim: used

## Idle networks kept ready for container steps, at most one per slot. 0 disables the pool.
# warm_networks: 8

## Maximum size of one attempt's log. See "slipway docs operate/agent#logs-and-uploads".
# log_limit: 1Gi

## Disk space for logs that have not been uploaded yet. Default: 8Gi or a tenth of the disk;
## raised to slots times log_limit, up to a quarter of the free space.
# log_spool: 8Gi

## How long a finished step waits for a bucket that rejects its log and artifacts.
# upload_deadline: 24h

## Address of the Docker engine. Default: DOCKER_HOST, or the standard socket.
# docker_host: unix:///var/run/docker.sock

## Let container steps reach the cloud's instance metadata service, and so use the host's role.
## That includes the steps of forks and of restricted tenants. Drain the agent before you
## restart it with this key.
# allow_instance_metadata: false

## Start Docker engines for each tenant, for docker: private and build steps. See
## "slipway docs operate/private-engines".
# private_engines: true

## How long a private engine keeps running after its last step. Its images and build cache stay.
# private_engine_idle: 10m

## Directory for sockets and the secrets of running steps. Its path must be short, and it should
## be in memory. See "slipway docs security/encryption-keys#where-plaintext-exists". Default:
## /run/slipway as root, otherwise $XDG_RUNTIME_DIR/slipway.
# runtime_dir: /run/slipway

## IPv4 range from which each hosted service gets a /24. See
## "slipway docs operate/service-hosts#containers".
# service_subnets: 10.212.0.0/14

# gossip:
##   Gossip address for TCP and UDP, as IP:PORT. Default: any free port on all addresses.
#   listen: 0.0.0.0:7072

##   The gossip address advertised to other nodes, as IP:PORT. Default: derived from
##   gossip.listen.
#   advertise: 10.0.2.17:7072

# proxy:
##   IP address of the service proxy's ports. The proxy runs only on hosts that are in an
##   environment. See "slipway docs delivery/networking#ports". Default: all addresses, or
##   loopback if gossip.listen is.
#   listen: 0.0.0.0

##   Host name or IP address at which other hosts reach the proxy. Default: proxy.listen,
##   otherwise the gossip address.
#   advertise: 10.0.2.17

##   Port for public HTTP traffic. Default: 7080, or any free port if that is taken.
#   http_port: 7080

##   Port for public HTTPS traffic. Default: 7443, or any free port if that is taken.
#   https_port: 7443

##   Port for traffic from the proxies of other hosts. Default: 7075, or any free port if that
##   is taken.
#   mesh_port: 7075

##   Addresses and CIDR ranges of load balancers whose forwarding headers are kept. See
##   "slipway docs delivery/networking#behind-a-load-balancer".
#   trusted_proxies: [10.0.0.0/20]

##   The forwarding headers that those load balancers set. The others are removed. Default:
##   X-Forwarded-For and X-Forwarded-Proto.
#   trusted_headers: [X-Forwarded-For, X-Forwarded-Proto, X-Forwarded-Port]

##   Addresses and CIDR ranges local to the host that external peers may have. See
##   "slipway docs delivery/networking#external-peers".
#   allow_external: [127.0.0.1]

## Level of the agent's own log: debug, info, warn or error.
# log_level: info

## Format of that log: text, or json for one object per line.
# log_format: text

## Exit after being idle for this long. See "slipway docs operate/autoscaling#ephemeral-hosts".
## Default: unlimited.
# exit_when_idle: 10m

## Exit after this many steps. Default: unlimited.
# max_steps: 100

## Exit after this time, once the running steps have finished. Default: unlimited.
# max_uptime: 24h

## Whether the host can be terminated at any time, as a spot instance can. It then gets no new
## volume. See "slipway docs reference/scaling#termination-notices".
# temporary: false

# notice:
##   A file whose existence means that the host is about to be terminated. Its content is shown
##   as the reason. A line deadline: TIME in it gives the time of the termination, in RFC 3339.
#   file: /run/slipway-terminating

##   A program and its arguments. Exit code 0 means that the host is about to be terminated, and
##   the output is read like the content of notice.file.
#   command: [/usr/local/bin/check-termination]

##   Whether to poll the EC2 metadata service for termination notices: on, off, or auto for EC2
##   instances only.
#   ec2: auto

##   URL of that service.
#   ec2_url: http://169.254.169.254

# otlp:
##   URL of the OTLP/HTTP receiver of this host's service logs. See
##   "slipway docs operate/opentelemetry".
#   endpoint: http://collector.internal:4318

##   HTTP headers for that receiver, such as its credentials.
#   headers: {authorization: Bearer TOKEN}

## Gossip addresses, as HOST:PORT, in addition to those in the node credentials.
# seeds: [ci-1.internal:7072]

## Node addresses of coordinators, as HOST:PORT, in addition to those in the node credentials.
# coordinators: [ci-1.internal:7071]
