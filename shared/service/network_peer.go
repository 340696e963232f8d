package service

import (
	"cmp"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// ParseCaller splits an entry of Config.Allow. It is the inverse of Peer.Qualified.
func ParseCaller(entry string) (p Peer) {
	if tenant, rest, ok := strings.Cut(entry, "/"); ok {
		p.Tenant, entry = ci.TenantID(tenant), rest
	}
	p.Name, p.Environment, _ = strings.Cut(entry, "@")
	return p
}

// Target returns the name of the service that the peer leads to.
func (p Peer) Target() string { return cmp.Or(p.Service, p.Name) }

// Qualified returns a service's name as a file has it: [TENANT/]SERVICE[@ENVIRONMENT].
func (p Peer) Qualified() string {
	name := p.Target()
	if p.Tenant != "" {
		name = string(p.Tenant) + "/" + name
	}
	if p.Environment != "" {
		name += "@" + p.Environment
	}
	return name
}

// Related returns the services that a configuration names in Peers and Allow, without aliases.
func (c *Config) Related() (list []Peer) {
	for _, p := range c.Peers {
		if p.URL == "" {
			p.Name, p.Service = p.Target(), ""
			list = append(list, p)
		}
	}
	for _, entry := range c.Allow {
		list = append(list, ParseCaller(entry))
	}
	return list
}
