package agentd

import (
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/settings"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

// Settings is agent.yaml. `make docs` generates docs/reference/configuration.md and
// deploy/agent.yaml from the comments of its fields.
type Settings struct {
	// Directory for the journal, log spool, git mirrors, workspaces and caches. It has the same path inside containers.
	// Each agent needs its own.
	// Default: `/var/lib/slipway/agent` as root, otherwise `$XDG_STATE_HOME/slipway/agent`
	// Example: /var/lib/slipway/agent
	DataDir string `key:"data_dir"`
	// Display name, unique among live agents.
	// Default: the host name
	// Example: build-17
	Name string `key:"name"`
	// The host's zone. The agent prefers coordinators in the same zone. Also sets the tag `zone`.
	// Example: eu-central-1a
	Zone string `key:"zone"`
	// Queues to take steps from.
	// Default: `[default]`
	Queues []string `key:"queues"`
	// Tags that steps can require. They override the detected tags: `os`, `arch`, `hostname`, `cpu` (cores), `memory` (whole GiB,
	// such as `31Gi`), `docker` (version), `private_engines` and `without_*` (why a feature is missing), `instance_type` and EC2's
	// `instance_id` (if the firmware or cloud-init recorded them in a file). The join token's tags override both.
	// Example: { disk: nvme }
	Tags map[string]string `key:"tags"`
	// How steps may run: `docker`, `process` or both. `process` runs steps as the agent's user, and is required for repositories
	// and submodules that are host directories. A process step that uses a Docker socket also needs `docker` here.
	// Default: `[docker]`
	Executors []string `key:"executors"`
	// Maximum number of concurrent steps.
	// Default: one per core, at least 2
	// Example: 8
	Slots int `key:"slots"`

	Capacity struct {
		// Cores that steps may reserve, such as `7.5` or `7500m`.
		// Default: the host's
		// Example: "7.5"
		CPU string `key:"cpu"`
		// Memory that steps may reserve.
		// Default: the host's
		// Example: 28Gi
		Memory settings.Size `key:"memory"`
		// Disk space that steps may reserve.
		// Default: the host's
		// Example: 200Gi
		Disk settings.Size `key:"disk"`
	} `key:"capacity"`

	Network struct {
		// URL of the HTTP proxy for the agent and everything that it starts. It may have a password. See docs/operate/network.md.
		// Example: http://proxy.internal:3128
		Proxy string `key:"proxy"`
		// Hosts, domains and CIDR ranges to reach without that proxy.
		// Example: [.corp.example, 10.0.0.0/8]
		NoProxy hostnet.Hosts `key:"no_proxy"`
		// PEM file of CA certificates to trust beside the usual roots.
		// Example: /etc/slipway/network-ca.pem
		CAFile string `key:"ca_file"`
	} `key:"network"`

	// Environment variables for every step, such as `GOPROXY`. If a step has a proxy, its S3 endpoint and the host are
	// added to `NO_PROXY` and `no_proxy`.
	// Example: { GOPROXY: "https://goproxy.internal" }
	StepEnv map[string]string `key:"step_env"`

	// A shell command that tests this host. While it fails, the agent is `unhealthy` and takes no steps.
	// See docs/operate/agent.md#health-command.
	// Example: nvidia-smi && mountpoint /mnt/shared
	HealthCommand string `key:"health_command"`
	// Pause between two runs of `health_command`. It also runs at the start, and after a step has failed.
	// Default: `1m`
	HealthInterval time.Duration `key:"health_interval"`
	// Time after which `health_command` is killed and counts as failed.
	// Default: `30s`
	HealthTimeout time.Duration `key:"health_timeout"`

	Disk struct {
		// Disk usage in percent at which cleanup starts. See docs/operate/disk-cleanup.md.
		// Default: `75`
		Start float64 `key:"start"`
		// Disk usage in percent at which recently used data is deleted too.
		// Default: `85`
		Hard float64 `key:"hard"`
		// Disk usage in percent at which new steps are refused.
		// Default: `90`
		Refuse float64 `key:"refuse"`
		// Free space below which new steps are refused, at most a quarter of the disk.
		// Default: `2Gi`
		MinFree settings.Size `key:"min_free"`
		// Free space that is enough regardless of the percentage.
		// Default: `50Gi`
		Roomy settings.Size `key:"roomy"`
		// How long data counts as recently used.
		// Default: `1h`
		Fresh time.Duration `key:"fresh"`
		// Size limits per kind of data, regardless of free space. `slipway agent df` lists the kinds.
		// Example: { cache: 50Gi, mirror: 20Gi }
		Caps map[string]settings.Size `key:"caps"`
	} `key:"disk"`

	// Which Docker data cleanup may delete: `pulled`, `used` or `all`. See docs/operate/disk-cleanup.md#docker-images.
	// Default: `used`
	Reclaim string `key:"reclaim"`
	// Idle networks kept ready for container steps, at most one per slot. 0 disables the pool.
	// Default: `8`
	WarmNetworks int `key:"warm_networks"`
	// Maximum size of one attempt's log. See docs/operate/agent.md#logs-and-uploads.
	// Default: `1Gi`
	LogLimit settings.Size `key:"log_limit"`
	// Disk space for logs that have not been uploaded yet.
	// Default: 8Gi or a tenth of the disk; raised to `slots` times `log_limit`, up to a quarter of the free space
	// Example: 8Gi
	LogSpool settings.Size `key:"log_spool"`
	// How long a finished step waits for a bucket that rejects its log and artifacts.
	// Default: `24h`
	UploadDeadline time.Duration `key:"upload_deadline"`
	// Address of the Docker engine.
	// Default: `DOCKER_HOST`, or the standard socket
	// Example: unix:///var/run/docker.sock
	DockerHost string `key:"docker_host"`
	// Let container steps reach the cloud's instance metadata service, and so use the host's role. That includes the steps of forks and of
	// restricted tenants. Drain the agent before you restart it with this key.
	// Default: `false`
	AllowInstanceMetadata bool `key:"allow_instance_metadata"`
	// Start Docker engines for each tenant, for `docker: private` and `build` steps. See docs/operate/private-engines.md.
	// Default: `true`
	PrivateEngines bool `key:"private_engines"`
	// How long a private engine keeps running after its last step. Its images and build cache stay.
	// Default: `10m`
	PrivateEngineIdle time.Duration `key:"private_engine_idle"`
	// Directory for sockets and the secrets of running steps. Its path must be short, and it should be in memory.
	// See docs/security/encryption-keys.md#where-plaintext-exists.
	// Default: `/run/slipway` as root, otherwise `$XDG_RUNTIME_DIR/slipway`
	// Example: /run/slipway
	RuntimeDir string `key:"runtime_dir"`
	// IPv4 range from which each hosted service gets a /24. See docs/operate/service-hosts.md#containers.
	// Default: `10.212.0.0/14`
	ServiceSubnets string `key:"service_subnets"`

	Gossip struct {
		// Gossip address for TCP and UDP, as `IP:PORT`.
		// Default: any free port on all addresses
		// Example: 0.0.0.0:7072
		Listen string `key:"listen"`
		// The gossip address advertised to other nodes, as `IP:PORT`.
		// Default: derived from `gossip.listen`
		// Example: 10.0.2.17:7072
		Advertise string `key:"advertise"`
	} `key:"gossip"`

	Proxy ProxySettings `key:"proxy"`

	// Level of the agent's own log: `debug`, `info`, `warn` or `error`.
	// Default: `info`
	LogLevel string `key:"log_level"`
	// Format of that log: `text`, or `json` for one object per line.
	// Default: `text`
	LogFormat string `key:"log_format"`
	// Exit after being idle for this long. See docs/operate/autoscaling.md#ephemeral-hosts.
	// Default: unlimited
	// Example: 10m
	ExitWhenIdle time.Duration `key:"exit_when_idle"`
	// Exit after this many steps.
	// Default: unlimited
	// Example: 100
	MaxSteps int `key:"max_steps"`
	// Exit after this time, once the running steps have finished.
	// Default: unlimited
	// Example: 24h
	MaxUptime time.Duration `key:"max_uptime"`
	// Whether the host can be terminated at any time, as a spot instance can. It then gets no new volume.
	// See docs/reference/scaling.md#termination-notices.
	// Default: `false`
	Temporary bool `key:"temporary"`

	Notice struct {
		// A file whose existence means that the host is about to be terminated. Its content is shown as the reason.
		// A line `deadline: TIME` in it gives the time of the termination, in RFC 3339.
		// Example: /run/slipway-terminating
		File string `key:"file"`
		// A program and its arguments. Exit code 0 means that the host is about to be terminated, and the output is read like
		// the content of `notice.file`.
		// Example: [/usr/local/bin/check-termination]
		Command []string `key:"command"`
		// Whether to poll the EC2 metadata service for termination notices: `on`, `off`, or `auto` for EC2 instances only.
		// Default: `auto`
		EC2 string `key:"ec2"`
		// URL of that service.
		// Default: `http://169.254.169.254`
		EC2URL string `key:"ec2_url"`
	} `key:"notice"`

	OTLP struct {
		// URL of the OTLP/HTTP receiver of this host's service logs. See docs/operate/opentelemetry.md.
		// Example: http://collector.internal:4318
		Endpoint string `key:"endpoint"`
		// HTTP headers for that receiver, such as its credentials.
		// Example: {authorization: Bearer TOKEN}
		Headers map[string]string `key:"headers"`
	} `key:"otlp"`

	// Gossip addresses, as `HOST:PORT`, in addition to those in the node credentials.
	// Example: [ci-1.internal:7072]
	Seeds []string `key:"seeds"`
	// Node addresses of coordinators, as `HOST:PORT`, in addition to those in the node credentials.
	// Example: [ci-1.internal:7071]
	Coordinators []string `key:"coordinators"`
}

// ProxySettings are the keys under `proxy` in agent.yaml.
type ProxySettings struct {
	// IP address of the service proxy's ports. The proxy runs only on hosts that are in an environment.
	// See docs/delivery/networking.md#ports.
	// Default: all addresses, or loopback if `gossip.listen` is
	// Example: 0.0.0.0
	Listen string `key:"listen"`
	// Host name or IP address at which other hosts reach the proxy.
	// Default: `proxy.listen`, otherwise the gossip address
	// Example: 10.0.2.17
	Advertise string `key:"advertise"`
	// Port for public HTTP traffic.
	// Default: 7080, or any free port if that is taken
	// Example: 7080
	HTTPPort int `key:"http_port"`
	// Port for public HTTPS traffic.
	// Default: 7443, or any free port if that is taken
	// Example: 7443
	HTTPSPort int `key:"https_port"`
	// Port for traffic from the proxies of other hosts.
	// Default: 7075, or any free port if that is taken
	// Example: 7075
	MeshPort int `key:"mesh_port"`
	// Addresses and CIDR ranges of load balancers whose forwarding headers are kept.
	// See docs/delivery/networking.md#behind-a-load-balancer.
	// Example: [10.0.0.0/20]
	TrustedProxies []string `key:"trusted_proxies"`
	// The forwarding headers that those load balancers set. The others are removed.
	// Default: `X-Forwarded-For` and `X-Forwarded-Proto`
	// Example: [X-Forwarded-For, X-Forwarded-Proto, X-Forwarded-Port]
	TrustedHeaders []string `key:"trusted_headers"`
	// Addresses and CIDR ranges local to the host that external peers may have. See docs/delivery/networking.md#external-peers.
	// Example: [127.0.0.1]
	AllowExternal []string `key:"allow_external"`
}
