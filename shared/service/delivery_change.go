package service

import (
	"cmp"
	"slices"
	"strings"
)

const (
	// ChangeBaggageKey is the key of the W3C baggage entry that holds a change's token.
	ChangeBaggageKey = "slipway-change"
	// ChangeTokenSize is the length of a change's token, which has lowercase letters and digits.
	// It fits into one DNS label with the longest name of a service.
	ChangeTokenSize = 16
)

// Membership places a sandbox in a change: a pull request with those that it depends on.
// The change's requests go to the sandbox instead of its service's stable copy.
type Membership struct {
	Token string
	// Bases are the environments in which the sandbox replaces its service. None is a production environment.
	Bases []string
	// Own adds the token to the requests for the sandbox's host name, and to its calls that have none.
	Own bool `json:",omitempty"`
}

// Follows reports whether a call to a peer may go to a change's sandbox, and returns the environment of the
// copy that the sandbox would replace. A database, an external peer and a peer with an environment never move.
func (r *Route) Follows(name string) (base, target string, ok bool) {
	i := slices.IndexFunc(r.Peers, func(p Peer) bool { return p.Name == name })
	if i < 0 {
		return "", "", false
	}
	p := r.Peers[i]
	if p.URL != "" || p.Environment != "" || p.Target() == r.Key.Service {
		return "", "", false
	}
	return r.base(), p.Target(), true
}

// base returns the environment in which a service finds its peers.
func (r *Route) base() string { return cmp.Or(r.PeersFrom, r.Key.Environment) }

// Replaces reports whether some change puts this sandbox in the place of the caller's peer.
func (r *Route) Replaces(caller *Route) bool {
	return slices.ContainsFunc(r.Changes, func(m Membership) bool { return slices.Contains(m.Bases, caller.base()) })
}

// AllowsInChange reports whether a service may call this sandbox with a change's request.
// The sandbox counts as its service in the environment where the caller finds its peers.
func (r *Route) AllowsInChange(caller *Route) bool {
	standIn := Route{Key: Key{Environment: caller.base(), Service: r.Key.Service}, Tenant: r.Tenant, Allow: r.Allow}
	if r.ListedCallersOnly {
		standIn.Tenant = ""
	}
	return r.Replaces(caller) && standIn.Allows(caller)
}

// ChangeHostName returns the name under which a service of an environment answers as part of a change.
func (e *Environment) ChangeHostName(name, token string) string {
	return name + "--" + token + "." + e.Domain
}

// SplitChangeHostName returns the parts of a name that has the form of ChangeHostName.
func SplitChangeHostName(host string) (name, token, domain string, ok bool) {
	label, domain, _ := strings.Cut(host, ".")
	at := len(label) - ChangeTokenSize
	if at < len("a--") || label[at-2:at] != "--" {
		return "", "", "", false
	}
	return label[:at-2], label[at:], domain, true
}
