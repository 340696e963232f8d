// Package service defines the domain types of hosting: environments, releases,
// deployments, instances, volumes and routes. It is pure. Field names of the
// stored types are part of the stored format.
package service

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Key identifies a service in an environment, or one sandbox of it. A service
// name belongs to one tenant in the whole cluster.
type Key struct {
	Environment string
	Service     string
	Sandbox     string `json:",omitempty"` // such as pr-12
}

// String returns ENVIRONMENT/SERVICE or ENVIRONMENT/SERVICE/SANDBOX.
func (k Key) String() string {
	if k.Sandbox == "" {
		return k.Environment + "/" + k.Service
	}
	return k.Environment + "/" + k.Service + "/" + k.Sandbox
}

// ParseKey is the inverse of Key.String.
func ParseKey(s string) (k Key) {
	k.Environment, s, _ = strings.Cut(s, "/")
	k.Service, k.Sandbox, _ = strings.Cut(s, "/")
	return k
}

// Compare orders keys by environment, service and sandbox.
func (k Key) Compare(o Key) int {
	return cmp.Or(cmp.Compare(k.Environment, o.Environment), cmp.Compare(k.Service, o.Service), cmp.Compare(k.Sandbox, o.Sandbox))
}

// maxName leaves room for a sandbox's name within one DNS label.
const maxName = 40

// CheckName validates the name of an environment, service, sandbox, volume or
// peer. Such names appear in host names.
func CheckName(field, name string) error {
	valid := name != "" && len(name) <= maxName && name[0] >= 'a' && name[0] <= 'z' && !strings.HasSuffix(name, "-") && !strings.Contains(name, "--")
	for _, r := range name {
		valid = valid && (r >= 'a' && r <= 'z' || r >= '0' && r <= '9' || r == '-')
	}
	if !valid {
		return ci.FieldErrorf(ci.Invalid, field,
			"invalid %s name %q: use up to %d lowercase letters, digits and single hyphens, starting with a letter", field, ci.Cut(name, 2*maxName), maxName)
	}
	return nil
}

// Service is the state of a service in one environment.
type Service struct {
	Key     Key
	Tenant  ci.TenantID
	Version uint64 // increases with every change

	// These are deployment numbers; 0 means none.
	Current  int // the deployment that serves: the last one that succeeded
	Target   int // the deployment that is rolling out
	Verified int // the last that passed verification, or succeeded and has no verify workflow
	Last     int // the highest number so far

	// Scale overrides the configured number of replicas. It lasts until a
	// deployment changes that number.
	Scale *int `json:",omitempty"`
	// ProcessScale is Scale for the entries of `processes`. It is replaced, never edited.
	ProcessScale map[string]ProcessScale `json:",omitempty"`
	Instances    []Instance
	// Waiting says why an instance cannot be placed or started.
	Waiting string `json:",omitempty"`
	// Removing is set while the instances of a removed service stop.
	Removing  bool `json:",omitempty"`
	CreatedAt time.Time
	Restore   *Restore `json:",omitempty"`
	// Killed is the deployment of the instance that stopped last, if it outlasted its grace period.
	Killed int `json:",omitempty"`
	// Autoscaled is the autoscaler's state by process; "" is deploy. Scale overrides it.
	Autoscaled map[string]Scaling `json:",omitempty"`
	// Blocked has the latest destinations that egress rules have blocked, newest first. It is replaced, never edited.
	Blocked []BlockedConnection `json:",omitempty"`
	// Reported lags behind the instances, so that a short or repeated outage is not an event each time.
	Reported ReportedHealth `json:",omitzero"`
	// Failing is set while too many of the service's requests fail. It is replaced, never edited.
	Failing *FailingRequests `json:",omitempty"`
	// MissingDependencies lists what the service depends on and its environment no longer runs. It is replaced, never edited.
	MissingDependencies []MissingDependency `json:",omitempty"`

	// The state derives these from the current and target deployments.
	Claims      []string `json:",omitempty"` // custom host names and public ports
	StablePeers []Key    `json:",omitempty"` // of a sandbox
}

// MissingDependency is a pull request that a service depends on, and that another service no longer runs.
type MissingDependency struct {
	// ID identifies the dependency, also after the rename of a repository.
	ID string
	// Of is the pull request with the Depends-On line, and On the one that it names.
	Of, On string
	// Service is the service that has lost On.
	Service string
}

// Replicas returns how many instances of a deployment should run.
func (s *Service) Replicas(d *Deployment) int {
	if d.Config.Workflow != "" {
		return 0
	}
	if d.Process != "" {
		return s.processReplicas(d.Process, d.Config.Replicas, d.Config.Autoscale)
	}
	if s.Scale != nil && !(d.ResetsScale && d.Number == s.Target) {
		return *s.Scale
	}
	if rule := d.Config.Autoscale; rule.On() {
		return rule.Clamp(s.Autoscaled[""].Replicas)
	}
	return d.Config.Replicas
}

// Instance returns the instance with the given ID, or nil.
func (s *Service) Instance(id InstanceID) *Instance {
	if i := slices.IndexFunc(s.Instances, func(in Instance) bool { return in.ID == id }); i >= 0 {
		return &s.Instances[i]
	}
	return nil
}
