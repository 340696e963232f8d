package service

import (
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

	Port     int      `json:",omitempty"`
	Protocol Protocol `json:",omitempty"`
	// Public gives an HTTP service its default host name and Hosts.
	Public bool     `json:",omitempty"`
	Hosts  []string `json:",omitempty"`
	// PublicPort publishes a TCP service on every host of the environment.
	PublicPort int `json:",omitempty"`

	Peers []Peer `json:",omitempty"`
	// PeersFrom is the environment in which a sandbox finds its peers.
	PeersFrom string `json:",omitempty"`
	// Allow lists the callers of other tenants or environments, as SERVICE or SERVICE@ENVIRONMENT.
	Allow []string `json:",omitempty"`
	// Buckets names the S3 buckets under `resources`.
	Buckets []string `json:",omitempty"`
}

// Exclusive reports whether an old instance must stop before its replacement starts.
func (c *Config) Exclusive() bool { return c.Update.StopFirst || len(c.Volumes) > 0 }

// Mount places a named volume in an instance.
type Mount struct{ Name, Path string }

// Peer is a service that an instance calls by name.
type Peer struct {
	Name        string
	Environment string `json:",omitempty"` // if not the caller's own
	URL         string `json:",omitempty"` // of an external peer: http://, https:// or tcp://
}

// Spread says what replicas are distributed over.
type Spread string

// The ways to spread. Both are preferences: replicas share a host when they must.
const (
	SpreadZone Spread = "zone"
	SpreadHost Spread = "host"
)

// Health is an instance's health check. With none of HTTP, TCP and Command, a
// running container passes.
type Health struct {
	HTTP     string   `json:",omitempty"` // path; 2xx and 3xx pass
	TCP      bool     `json:",omitempty"`
	Command  []string `json:",omitempty"`
	Interval time.Duration
	Timeout  time.Duration
	// HealthyAfter is how long a new instance must pass without interruption.
	HealthyAfter time.Duration
	// Deadline is how long a new instance may take to become healthy.
	Deadline time.Duration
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
}

// Stop controls how an instance ends.
type Stop struct {
	// Drain bounds the wait for open requests and connections.
	Drain  time.Duration
	Signal string `json:",omitempty"` // default: the image's
	Grace  time.Duration
}
