package spec

import (
	"net/url"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

var (
	peerKeys = keySet{what: "a peer", known: words(`name as environment url`), hints: map[string]string{"external": "did you mean url?"}}
	hostName = lazyregexp.New(`^(?:[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z](?:[a-z0-9-]{0,61}[a-z0-9])?$`)

	peerTenant = lazyregexp.New(`^[a-z0-9][a-z0-9-]{0,62}$`)
)

// listener reads the keys that say how a service is reached.
func (r *serviceReader) listener(key string, v *yaml.Node, c *service.Config) {
	switch key {
	case "port":
		if v.Kind == yaml.ScalarNode && strings.ContainsAny(v.Value, ":/") {
			r.errorf(v, codeValue, "write only the container's port; protocol and public_port say the rest", "port must be a number, not %s", kindName(v))
			return
		}
		c.Port, _ = r.integer(v, key, 1, 65535)
	case "protocol":
		name, _ := r.oneOf(textNode(v, strings.ToLower(v.Value)), key, "http", "http2", "grpc", "tcp")
		c.Protocol = service.Protocol(strings.Replace(name, "grpc", string(service.ProtocolHTTP2), 1))
	case "public":
		c.Public, _ = r.boolean(v, key)
	case "public_port":
		c.PublicPort, _ = r.integer(v, key, service.MinPublicPort, service.MaxPublicPort)
	case "hosts":
		r.hosts(v, c)
	case "tls":
		r.tls(v, c)
	}
}

// nameSet reads one name or a list, and drops repetitions.
func (r *serviceReader) nameSet(n *yaml.Node, what string, limit int, read func(*yaml.Node, string) (string, bool)) (names []string) {
	for _, name := range r.texts(n, what, read) {
		if len(names) == limit {
			r.errorf(n, codeLimit, "", "%s has more than %d entries", what, limit)
			break
		}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// relations reads the keys that the top of the file and an environment share.
func (r *serviceReader) relations(m *mapping, d *draft) {
	if v := m.at("peers"); v != nil {
		d.Config.Peers = merged(r.parser, v, "peers", d.Config.Peers, r.peers(v), func(p service.Peer) string { return p.Name })
	}
	if v := m.at("allow"); v != nil {
		d.mark("allow", m.keys["allow"])
		d.Config.Allow = r.nameSet(v, "allow", service.MaxPeers, func(n *yaml.Node, _ string) (string, bool) {
			_, ok := r.qualified(n, "service")
			return n.Value, ok
		})
	}
	if v := m.at("egress"); v != nil {
		d.Config.Egress = r.egress(v)
	}
	if v := m.at("verify"); v != nil {
		r.verify(v, d)
	}
	if v := m.at("notify"); v != nil {
		d.Config.Notify = serviceNotify(r, v)
	}
	processReader{r}.read(m, d)
}

// qualified reads [TENANT/]NAME[@ENVIRONMENT].
func (r *serviceReader) qualified(n *yaml.Node, what string) (p service.Peer, ok bool) {
	text, ok := r.text(n, what)
	if !ok {
		return p, false
	}
	if strings.Contains(text, "://") {
		r.errorf(n, codeValue, "an external peer is written { name: monolith, url: https://example.com }", "a %s needs a name, not a URL", what)
		return p, false
	}
	if tenant, rest, named := strings.Cut(text, "/"); named {
		if !peerTenant.MatchString(tenant) {
			r.errorf(n, codeValue, "write TENANT/SERVICE, as in shop/billing", "%s is not a tenant name", short(tenant))
			return p, false
		}
		p.Tenant, text = ci.TenantID(tenant), rest
	}
	name, environment, elsewhere := strings.Cut(text, "@")
	p.Name, ok = r.label(textNode(n, name), what)
	if ok && elsewhere {
		p.Environment, ok = r.label(textNode(n, environment), "environment")
	}
	return p, ok
}

// peers reads names, { name, ... } and { NAME: URL or { ... } }, alone or in a list.
func (r *serviceReader) peers(n *yaml.Node) (peers []service.Peer) {
	add := func(name, where *yaml.Node) {
		p, ok := r.qualified(name, "peer")
		if where != nil && !isNull(where) {
			r.locatePeer(where, name, &p)
		}
		if ok && p.Name == r.file.Service {
			r.errorf(name, codeValue, "a service can always call itself by name", "%s cannot be its own peer", p.Name)
		} else if ok {
			peers = append(peers, p)
		}
	}
	for _, item := range oneOrMore(n) {
		if item.Kind != yaml.MappingNode {
			add(item, nil)
			continue
		}
		switch m := r.pairs(item, "peers"); {
		case m.has("name"):
			add(m.at("name"), item)
		case m.has("url"):
			r.errorf(item, codeMissing, "as in { name: monolith, url: https://example.com }", "the peer has no name")
		default:
			for _, name := range m.list {
				add(m.keys[name], m.vals[name])
			}
		}
	}
	return peers
}

// locatePeer reads a peer's URL, or a mapping with its URL or environment.
func (r *serviceReader) locatePeer(n, name *yaml.Node, p *service.Peer) {
	address := n
	if n.Kind == yaml.MappingNode {
		m := r.mapping(n, peerKeys)
		if v := m.at("name"); v != nil && v != name {
			r.errorf(v, codeDuplicate, "remove name", "the key already names the peer")
		}
		if v := m.at("environment"); v != nil {
			p.Environment, _ = r.label(v, "environment")
		}
		if v := m.at("as"); v != nil {
			if alias, ok := r.label(v, "peer"); m.has("url") {
				r.errorf(v, codeValue, "change name instead", "a peer with a url needs no alias")
			} else if ok && alias != p.Name {
				p.Name, p.Service = alias, p.Name
			}
		}
		if address = m.at("url"); address == nil {
			return
		}
	}
	text, ok := r.brief(address, "url", MaxName)
	if !ok {
		return
	}
	u, err := url.Parse(text)
	switch {
	case strings.Contains(text, "@"):
		r.errorf(address, codeValue, "pass credentials in secrets", "the URL of a peer cannot contain a user name or password")
	case err != nil || u.Hostname() == "" || !slices.Contains(words("http https tcp"), u.Scheme):
		r.errorf(address, codeValue, "as in https://example.com or tcp://db.example.com:5432", "%s is not an http, https or tcp URL", short(text))
	case u.RawQuery != "" || u.Fragment != "":
		r.errorf(address, codeValue, "", "the URL of a peer cannot have a query or fragment")
	case u.Scheme == "tcp" && strings.Trim(u.Path, "/") != "":
		r.errorf(address, codeValue, "", "a tcp URL cannot have a path")
	case (u.Scheme == "tcp" || u.Port() != "") && !validPort(u.Port()):
		r.errorf(address, codeValue, "as in tcp://db.example.com:5432", "%s needs a port from 1 to 65535", short(text))
	case p.Tenant != "":
		r.errorf(address, codeValue, "keep one of them", "a peer has a url or a tenant, not both")
	case p.Environment != "":
		r.errorf(address, codeValue, "keep one of them", "a peer has a url or an environment, not both")
	default:
		p.URL = u.Scheme + "://" + strings.ToLower(u.Host) + strings.TrimRight(u.EscapedPath(), "/")
	}
}

func validPort(s string) bool {
	port, err := strconv.ParseUint(s, 10, 16)
	return err == nil && port > 0
}
