package service

import (
	"maps"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Assignment is everything an agent needs to run one instance, except secret values.
type Assignment struct {
	ID         InstanceID
	Key        Key
	Tenant     ci.TenantID
	Deployment int
	Release    string // short name
	Commit     string `json:",omitempty"`
	Epoch      uint64
	Want       Want
	// Process is Instance.Process. Config is then that of the process; see Config.For.
	Process string `json:",omitempty"`
	// Task runs the container once. Without Process, it runs Config.Before instead of Config.Command.
	Task bool `json:",omitempty"`
	// Started says that the coordinator has seen the container run. A task that
	// is Started and of which the host has no record must fail instead of running again.
	Started bool `json:",omitempty"`
	// Image is the release's digest. It is a tag only while that is unknown, and
	// then only with WantPrepare.
	Image  string
	Config Config
	// Env is Config.Env plus the variables that Slipway sets.
	Env     map[string]string `json:",omitempty"`
	Volumes []VolumeMount     `json:",omitempty"`
	// WithheldVolumes has the paths of the service's volumes that a one-off command lacks. They are empty and read-only, because a write would be lost.
	WithheldVolumes []string `json:",omitempty"`
	// Contents has the files that Config.Files takes from the repository, by their Source.
	Contents map[string][]byte `json:",omitempty"`
	// Terminal gives a one-off command a terminal.
	Terminal bool `json:",omitempty"`
	// Credentials says that the agent must fetch secrets and registry logins.
	Credentials bool `json:",omitempty"`
	// Restricted denies the host's registry logins and other tenants' cached images.
	Restricted bool `json:",omitempty"`
	// NeedsEgress forbids a start before the host has the route with the service's egress rules.
	NeedsEgress bool `json:",omitempty"`
	// PasswordID identifies the password of a database. When it changes, the agent fetches the
	// credentials again, and gives the running server the new password.
	PasswordID string `json:",omitempty"`
	// AsksPlatforms has the agent report Status.Platforms.
	AsksPlatforms bool `json:",omitempty"`
	// Covered, if set, has the agent refuse an image with a VOLUME elsewhere.
	Covered CoveredPaths `json:",omitempty"`
}

// VolumeMount is a Mount resolved to its volume.
type VolumeMount struct {
	Mount
	ID string
	// MustExist forbids creating the volume: it holds data.
	MustExist bool `json:",omitempty"`
}

// Desired is the complete state that the coordinators ask of one host.
//
// An instance that is absent from Assignments keeps running: a restored
// snapshot may have forgotten it. Only WantStop and the answer to a Report stop
// an instance, and only DeleteVolumes deletes data.
type Desired struct {
	Routing       Routing
	Assignments   []Assignment `json:",omitempty"`
	DeleteVolumes []string     `json:",omitempty"` // IDs
	// Marks has the host's current and retained volumes, by ID.
	Marks map[string]VolumeMark `json:",omitempty"`
}

// Delta is one message of the stream from which an agent derives Desired.
type Delta struct {
	// Full replaces everything. Environments and Proxies are sent only then.
	Full         bool      `json:",omitempty"`
	Environments []Ingress `json:",omitempty"`
	Proxies      []Proxy   `json:",omitempty"`
	Services     []Entry   `json:",omitempty"`
}

// Entry replaces what a host knows about one key.
type Entry struct {
	Key           Key
	Route         *Route       `json:",omitempty"`
	Assignments   []Assignment `json:",omitempty"`
	DeleteVolumes []string     `json:",omitempty"`

	Marks map[string]VolumeMark `json:",omitempty"`
}

// Mirror accumulates deltas. The zero value is ready for use.
type Mirror struct {
	environments []Ingress
	proxies      []Proxy
	services     map[Key]Entry
}

// Apply adds a delta.
func (m *Mirror) Apply(u *Delta) {
	if u.Full || m.services == nil {
		m.environments, m.proxies, m.services = u.Environments, u.Proxies, map[Key]Entry{}
	}
	for _, s := range u.Services {
		if s.Route == nil && len(s.Assignments)+len(s.DeleteVolumes)+len(s.Marks) == 0 {
			delete(m.services, s.Key)
		} else {
			m.services[s.Key] = s
		}
	}
}

// Desired returns the state after all deltas so far.
func (m *Mirror) Desired() *Desired {
	d := &Desired{Routing: Routing{Environments: m.environments, Proxies: m.proxies}}
	for _, k := range slices.SortedFunc(maps.Keys(m.services), Key.Compare) {
		s := m.services[k]
		if s.Route != nil {
			d.Routing.Routes = append(d.Routing.Routes, *s.Route)
		}
		d.Assignments = append(d.Assignments, s.Assignments...)
		d.DeleteVolumes = append(d.DeleteVolumes, s.DeleteVolumes...)
		if d.Marks == nil {
			d.Marks = maps.Clone(s.Marks)
		}
		maps.Copy(d.Marks, s.Marks)
	}
	return d
}

// Report is the complete state of hosting on one host. An agent sends one after
// each change, after each reconnection and every few seconds, one at a time.
type Report struct {
	// Host is nil until the proxy runs. A host receives instances only after that.
	Host      *Host            `json:",omitempty"`
	Instances []InstanceReport `json:",omitempty"`
	Volumes   []VolumeReport   `json:",omitempty"`
	// DeletedVolumes are the IDs in Desired.DeleteVolumes that no longer exist.
	DeletedVolumes []string `json:",omitempty"`
	// Blocked has what egress rules have recently blocked.
	Blocked []BlockedReport `json:",omitempty"`
	// Partial marks a report that a coordinator has reduced to its changes.
	Partial bool `json:",omitempty"`
}

// InstanceReport covers an instance that is assigned to the host or has a container there.
type InstanceReport struct {
	ID      InstanceID
	Key     Key
	Epoch   uint64
	Status  Status
	Running Running `json:",omitzero"`
}

// VolumeReport is a volume that exists on the host, as its labels describe it.
type VolumeReport struct {
	ID     string
	Key    Key
	Name   string
	Tenant ci.TenantID

	Mark VolumeMark `json:",omitzero"`
	// Copied says that a transfer created the volume. Without a Mark, it may be incomplete.
	Copied bool `json:",omitempty"`
	// Bytes is the size of a retired volume's files.
	Bytes int64 `json:",omitempty"`
}
