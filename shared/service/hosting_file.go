package service

import (
	"slices"
	"strconv"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Limits of a service file.
const (
	MaxFileSize = 64 << 10
	MaxReplicas = 200
	MaxPeers    = 100
	// MinPublicPort and MaxPublicPort bound the host ports of TCP services.
	MinPublicPort = 20000
	MaxPublicPort = 29999
)

// File is a parsed .slipway/service.yaml with all defaults applied.
type File struct {
	Service string
	Release *ReleaseSource `json:",omitempty"`
	// Default applies to an environment that the file does not list.
	Default Settings
	// Environments holds each listed environment's settings, merged over Default.
	Environments map[string]Settings `json:",omitempty"`
	Pipeline     []string            `json:",omitempty"`
	// Build is set by the key `build`. Release then names the workflow and the step that run it.
	Build *ci.Build `json:",omitempty"`
	// Contents has the files that Sources names. LoadContents fills it in before the file becomes a release.
	Contents map[string][]byte `json:",omitempty"`
	// SourcePaths is the key `sources`: patterns from the repository's root, beside the service's own directory.
	// OnlySources is set if the file has the key, whose list may be empty.
	SourcePaths []string `json:",omitempty"`
	OnlySources bool     `json:",omitempty"`
}

// For returns the settings for an environment.
func (f *File) For(environment string) Settings {
	if s, ok := f.Environments[environment]; ok {
		return s
	}
	return f.Default
}

// ReleaseSource says which workflow's runs produce releases.
type ReleaseSource struct {
	Workflow string
	// Image is a template such as ${{ steps.image.outputs.ref }}.
	Image string `json:",omitempty"`
	// Artifacts names the steps whose artifacts belong to the release.
	Artifacts []string `json:",omitempty"`
}

// Settings is everything that a service file says about one environment.
type Settings struct {
	Config    Config
	Verify    *Verify    `json:",omitempty"`
	Approvals *Approvals `json:",omitempty"`
	// Sandbox is set by `from: pull_request`.
	Sandbox *Sandbox `json:",omitempty"`
}

// Verify names the workflow that verifies a deployment.
type Verify struct {
	Workflow string
	Params   map[string]string `json:",omitempty"`
}

// Approvals tightens the administrators' policy for an environment.
type Approvals struct {
	Count  int
	Groups []string `json:",omitempty"`
}

// Sandbox configures the per-pull-request copies of a service.
type Sandbox struct {
	TTL time.Duration
	// AllowTenants lists the other tenants whose steps may run on a sandbox's network.
	AllowTenants []ci.TenantID `json:",omitempty"`
}

// Protocol is what a service speaks on its port.
type Protocol string

// The protocols. A worker has no port and no protocol.
const (
	ProtocolHTTP  Protocol = "http"  // HTTP/1.1 and WebSocket
	ProtocolHTTP2 Protocol = "http2" // HTTP/2 without TLS, as gRPC servers use
	ProtocolTCP   Protocol = "tcp"
)

// Config describes how a service runs in one environment.
type Config struct {
	// Workflow, if set, deploys by running that workflow. There are no instances.
	Workflow string `json:",omitempty"`

	// Command and Before replace the image's entrypoint and arguments. An empty
	// Command keeps the image's; an empty Before runs nothing.
	Command   []string          `json:",omitempty"`
	Before    []string          `json:",omitempty"`
	User      string            `json:",omitempty"`
	Env       map[string]string `json:",omitempty"`
	Secrets   map[string]string `json:",omitempty"` // variable to secret name
	Registry  []string          `json:",omitempty"` // names of registry credentials
	Volumes   []Mount           `json:",omitempty"` // allow at most one replica
	Resources ci.Resources      // CPU and memory of each instance; zero is unlimited
	Replicas  int
	Spread    Spread
	Health    Health
	Update    Update
	Stop      Stop
	// Temporary lists the directories whose data need not outlive a container; see CoveredPaths.
	Temporary []string `json:",omitempty" level:"10"`
	// Shm is the size of /dev/shm in bytes. Zero is the engine's default.
	Shm int64 `json:",omitempty"`
	// Autoscale, if it is on, decides the replicas. Replicas is then its minimum.
	Autoscale Autoscale `json:",omitzero"`
	// AccessLog has the hosts record each HTTP request.
	AccessLog bool `json:",omitempty"`

	// Args follow Command, or else the image's entrypoint.
	Args    []string        `json:",omitempty"`
	Workdir string          `json:",omitempty"`
	Files   []ContainerFile `json:",omitempty"`
	// Composed has the variables of `env` that have secrets inside.
	Composed map[string]Value `json:",omitempty"`
	// Processes and Jobs are sorted by name. No name is in both.
	Processes []Process `json:",omitempty"`
	Jobs      []Process `json:",omitempty"`
	// Notify lists the receivers of notifications about the service.
	Notify []ci.NotifyTarget `json:",omitempty"`

	Port     int      `json:",omitempty"`
	Protocol Protocol `json:",omitempty"`
	// Public gives an HTTP service its default host name and Hosts.
	Public bool     `json:",omitempty"`
	Hosts  []string `json:",omitempty"`
	// HostPatterns are the entries of `hosts` with a wildcard or a path.
	HostPatterns []string `json:",omitempty"`
	TLS          *TLS     `json:",omitempty"`
	// PublicPort publishes a TCP service on every host of the environment.
	PublicPort int `json:",omitempty"`

	Peers []Peer `json:",omitempty"`
	// PeersFrom is the environment in which a sandbox finds its peers.
	PeersFrom string `json:",omitempty"`
	// PeersInChange makes a sandbox prefer the sandboxes of its change to the peers in PeersFrom.
	PeersInChange bool `json:",omitempty"`
	// Allow lists the callers of other tenants or environments, as [TENANT/]SERVICE[@ENVIRONMENT].
	Allow []string `json:",omitempty"`
	// Egress limits outgoing connections. Nil leaves them to policies.
	Egress *Egress `json:",omitempty"`
	// Buckets names the S3 buckets under `resources`.
	Buckets []string `json:",omitempty"`
	// SharedBuckets names those of Buckets that have `shared: true`.
	SharedBuckets []string `json:",omitempty" level:"10"`
	// Databases and Backups are sorted by name. Backups has only what the file says; see BackupSchedules.
	Databases []Database     `json:",omitempty"`
	Backups   []BackupPolicy `json:",omitempty"`
	// DataFrom is the environment from whose backups a sandbox starts.
	DataFrom string `json:",omitempty"`
	// Runs is set in the configuration of a companion; see Database.
	Runs DatabaseType `json:",omitempty"`
	// Stacks are the resources whose types an administrator has published.
	Stacks []StackRequest `json:",omitempty"`
}

// HasBefore reports whether a command runs before each rollout.
func (c *Config) HasBefore() bool { return len(c.Before) > 0 || c.Update.BeforeArgs }

// Exclusive reports whether an old instance must stop before its replacement starts.
func (c *Config) Exclusive() bool { return c.Update.StopFirst || len(c.Volumes) > 0 }

// Requires returns the capabilities that an agent needs to run an instance.
func (c *Config) Requires() []ci.Capability {
	if slices.ContainsFunc(c.Backups, func(p BackupPolicy) bool { return p.Continuous }) {
		return []ci.Capability{ci.CapDataCare}
	}
	return nil
}

// Mount places a named volume in an instance.
type Mount struct{ Name, Path string }

// Peer is a service that an instance calls by name.
type Peer struct {
	Name        string
	Environment string `json:",omitempty"` // if not the caller's own
	URL         string `json:",omitempty"` // of an external peer: http://, https:// or tcp://
	// Tenant is set by TENANT/SERVICE. Only that tenant's service of the name is the peer.
	Tenant ci.TenantID `json:",omitempty"`
	// Service is the peer's own name, if Name is an alias.
	Service string `json:",omitempty"`
}

// Spread says what replicas are distributed over.
type Spread string

// The ways to spread. Both are preferences: replicas share a host when they must.
const (
	SpreadZone Spread = "zone"
	SpreadHost Spread = "host"
)

// Health is an instance's health check. With none of HTTP, TCP, Command and Image, a
// running container passes.
type Health struct {
	HTTP     string   `json:",omitempty"` // path
	TCP      bool     `json:",omitempty"`
	Command  []string `json:",omitempty"`
	Interval time.Duration
	Timeout  time.Duration
	// HealthyAfter is how long a new instance must pass without interruption.
	HealthyAfter time.Duration
	// Deadline is how long a new instance may take to become healthy.
	Deadline time.Duration

	// Image runs the command of the image's HEALTHCHECK.
	Image bool `json:",omitempty"`
	// ImageTimeout is set if the file chooses no check. The image's HEALTHCHECK, if it has one, must then pass too, within this time.
	ImageTimeout time.Duration `json:",omitempty" level:"10" optional:"true"`
	// Port replaces Config.Port in an HTTP or TCP check.
	Port int `json:",omitempty"`
	// Host is the Host header of an HTTP check. Without it, the agent tries the service's names.
	Host    string            `json:",omitempty"`
	Headers map[string]string `json:",omitempty"` // by canonical name
	// Status lists the HTTP statuses that pass. Without it, 2xx and 3xx do.
	Status []StatusRange `json:",omitempty"`
}

// Checked reports whether an instance must do more than run to be healthy.
func (h *Health) Checked() bool { return h.HTTP != "" || h.TCP || len(h.Command) > 0 || h.Image }

// Accepts reports whether an HTTP status passes the check.
func (h *Health) Accepts(status int) bool {
	if len(h.Status) == 0 {
		return status >= 200 && status < 400
	}
	return slices.ContainsFunc(h.Status, func(r StatusRange) bool { return status >= r.From && status <= r.To })
}

// StatusRange is a range of HTTP statuses, with both ends included.
type StatusRange struct{ From, To int }

// String returns the range as a service file has it: 200, or 200-299.
func (r StatusRange) String() string {
	if r.From == r.To {
		return strconv.Itoa(r.From)
	}
	return strconv.Itoa(r.From) + "-" + strconv.Itoa(r.To)
}

// Update controls a rollout.
type Update struct {
	// StopFirst stops an old instance before its replacement starts. Volumes imply it.
	StopFirst   bool `json:",omitempty"`
	MaxParallel int
	// Canary instances serve beside all old ones for CanaryWait before the rest are replaced.
	Canary     int           `json:",omitempty"`
	CanaryWait time.Duration `json:",omitempty"`
	// BeforeTimeout bounds Config.Before.
	BeforeTimeout time.Duration
	// BeforeArgs passes Config.Before to the image's entrypoint. If Config.Before is empty, the image's own command runs.
	BeforeArgs bool `json:",omitempty"`
	// BeforeUser replaces Config.User for Config.Before.
	BeforeUser string `json:",omitempty"`
	// BeforeVolumes gives Config.Before the volumes, for which the old instance stops first.
	BeforeVolumes bool `json:",omitempty"`
	// MaxErrorRate, if set, rolls back a canary with a higher share of errors.
	MaxErrorRate Rate `json:",omitempty"`
	// ContinueIfUnknown lets a rollout continue when the canary's error rate is unknown.
	ContinueIfUnknown bool `json:",omitempty"`
}

// Stop controls how an instance ends.
type Stop struct {
	// Drain bounds the wait for open requests and connections.
	Drain  time.Duration
	Signal string `json:",omitempty"` // default: the image's
	Grace  time.Duration
}
