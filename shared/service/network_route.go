package service

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Route tells proxies how to reach a service, who may call it and whom it calls.
// Every service has one, workers too. Its names carry no tenant: the coordinator
// leaves out those that belong to another tenant than the deployment means.
type Route struct {
	Key      Key
	Tenant   ci.TenantID
	Protocol Protocol `json:",omitempty"`
	// Port is where peers reach the service. HTTP services also answer on port 80.
	Port       int      `json:",omitempty"`
	Hosts      []string `json:",omitempty"` // public host names, lowercase
	PublicPort int      `json:",omitempty"`
	Sites      []Site   `json:",omitempty"`
	// Certificates are sent only to the hosts of the route's environment.
	Certificates []KeyPair `json:",omitempty"`

	Allow     []string `json:",omitempty"`
	Peers     []Peer   `json:",omitempty"`
	PeersFrom string   `json:",omitempty"`
	// Changes are those that a sandbox belongs to.
	Changes []Membership `json:",omitempty"`
	// ListedCallersOnly limits the callers in those changes to Allow.
	ListedCallersOnly bool `json:",omitempty"`
	// CloudAccess is the service's CloudAccess.Digest. Hosts fetch new credentials when it changes.
	CloudAccess string `json:",omitempty"`
	// AccessLog has proxies record the service's HTTP requests.
	AccessLog bool `json:",omitempty"`
	// Egress is nil for a service that may connect to anything.
	Egress *EgressLimits `json:",omitempty"`

	Backends []Backend `json:",omitempty"`
	// Stable are the instances of the last verified deployment, which sandboxes call.
	Stable []Backend `json:",omitempty"`
}

// Backend is a healthy instance. Its Port is 0 for a worker.
type Backend struct {
	Instance InstanceID
	Agent    ci.AgentID
	Port     int
	Protocol Protocol
	// Suspect marks an instance whose agent is silent. Its host may be down, so
	// proxies prefer the others.
	Suspect bool `json:",omitempty"`
}

// Resolve returns what a name means to this service: the key of a service, or
// the URL of an external peer. Its own name is always known. Stable says that
// the call goes to the peer's Stable backends.
func (r *Route) Resolve(name string) (key Key, url string, stable, ok bool) {
	if name == r.Key.Service {
		return r.Key, "", false, true
	}
	i := slices.IndexFunc(r.Peers, func(p Peer) bool { return p.Name == name })
	if i < 0 {
		return Key{}, "", false, false
	}
	switch p := r.Peers[i]; {
	case p.URL != "":
		return Key{}, p.URL, false, true
	case p.Service == r.Key.Companion(name).Service:
		return r.Key.Companion(name), "", false, true
	case p.Environment != "":
		return Key{Environment: p.Environment, Service: p.Target()}, "", r.Key.Sandbox != "", true
	case r.PeersFrom != "":
		return Key{Environment: r.PeersFrom, Service: p.Target()}, "", true, true
	default:
		return Key{Environment: r.Key.Environment, Service: p.Target()}, "", false, true
	}
}

// Allows reports whether a service may call this one. Within an environment a
// tenant's services may call each other; any other caller must be in Allow. A
// sandbox counts as its service in the environment that it takes its peers
// from, which is never a production environment.
func (r *Route) Allows(caller *Route) bool {
	if caller.Key == r.Key {
		return true
	}
	if r.Key.Resource() != "" { // a database is private
		return caller.Key == r.Key.Owner() && caller.Tenant == r.Tenant
	}
	env := r.Key.Environment
	if caller.Key.Environment == env || caller.PeersFrom == env {
		if caller.Tenant == r.Tenant || slices.Contains(r.Allow, caller.Key.Service) {
			return true
		}
	}
	return slices.Contains(r.Allow, caller.Key.Service+"@"+caller.Key.Environment)
}

// Routing is everything that a host's proxy knows about the cluster.
type Routing struct {
	// Environments are those of this host. Only their routes are served publicly.
	Environments []Ingress `json:",omitempty"`
	Proxies      []Proxy   `json:",omitempty"` // of all hosts, this one included
	Routes       []Route   `json:",omitempty"` // of all environments, ordered by key
}

// Ingress is the public side of an environment.
type Ingress struct {
	Name        string
	Domain      string
	Certificate string `json:",omitempty"` // PEM chain
	Key         string `json:",omitempty"` // PEM
}

// Proxy is a host and the environments whose services it may speak for.
type Proxy struct {
	Host
	Environments []string
}
