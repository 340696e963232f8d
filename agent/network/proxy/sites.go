package proxy

import (
	"cmp"
	"crypto/tls"
	"net/url"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/service"
)

// site is a public name of a route.
type site struct {
	service.Site
	route       *route
	segments    []string         // of Path
	certificate *tls.Certificate // the tenant's; nil for that of the environment
	change      *change          // of its requests, or nil
}

// virtualHost has the sites of one host name or wildcard, longest path first. They belong to one tenant and environment.
type virtualHost []*site

// addSites indexes the public names of a route. It takes the certificates that are already parsed from old.
func (rs *routes) addSites(r *route, old *routes) {
	for _, spec := range r.Sites {
		rs.addSite(&site{Site: spec, route: r, segments: strings.Split(spec.Path, "/")[1:], certificate: rs.keyPair(r, spec, old)})
	}
	for _, name := range r.Hosts {
		rs.addSite(&site{Site: service.Site{Host: name}, route: r})
	}
}

func (rs *routes) addSite(s *site) {
	s.change = s.route.change
	host := rs.byHost[s.Host]
	for _, other := range host {
		if other.Path == s.Path || other.route.Tenant != s.route.Tenant {
			if other.route != s.route {
				rs.warn("%s and %s both have the host name %s; it leads to the first", other.route.Key, s.route.Key, s.Host+s.Path)
			}
			return
		}
	}
	host = append(host, s)
	slices.SortStableFunc(host, func(a, b *site) int { return cmp.Compare(len(b.segments), len(a.segments)) })
	rs.byHost[s.Host] = host
}

func (rs *routes) keyPair(r *route, s service.Site, old *routes) *tls.Certificate {
	if s.Certificate == "" {
		return nil
	}
	cert := cmp.Or(rs.keyPairs[s.Certificate], old.keyPairs[s.Certificate])
	if cert == nil {
		i := slices.IndexFunc(r.Certificates, func(p service.KeyPair) bool { return p.ID == s.Certificate })
		if i < 0 {
			rs.warn("the coordinator has not sent the certificate of %s", s.Host)
			return nil
		}
		parsed, err := tls.X509KeyPair([]byte(r.Certificates[i].Chain), []byte(r.Certificates[i].Key))
		if err != nil {
			rs.warn("cannot use the certificate of %s: %v", s.Host, err)
			return nil
		}
		cert = &parsed
	}
	rs.keyPairs[s.Certificate] = cert
	return cert
}

// virtualHost returns the sites of a name, or else those of its wildcard or its change.
func (rs *routes) virtualHost(name string) virtualHost {
	if name == "" || name[0] == '.' || name[0] == '*' {
		return nil
	}
	if host := rs.byHost[name]; host != nil {
		return host
	}
	if host := rs.byHost[service.WildcardOf(name)]; host != nil && !slices.Contains(host[0].Except, name) {
		return host
	}
	return rs.changeHost(name)
}

// belowWildcard matches a path that none of a host's own sites has against the wildcard of the same tenant and environment.
func (rs *routes) belowWildcard(name string, host virtualHost, u *url.URL) (s *site, ambiguous bool) {
	wildcard, own := rs.byHost[service.WildcardOf(name)], host[0].route
	if wildcard == nil || wildcard[0].route.Tenant != own.Tenant || wildcard[0].route.Key.Environment != own.Key.Environment {
		return nil, false
	}
	return wildcard.match(u)
}

// certificate returns the tenant's certificate for the host, or nil.
func (h virtualHost) certificate() *tls.Certificate {
	for _, s := range h {
		if s.certificate != nil {
			return s.certificate
		}
	}
	return nil
}

// match returns the site with the longest path that a request's path starts with, or nil. The request is forwarded
// unchanged, and servers differ in how they normalize it. So a path is ambiguous if normalizing could move it to another site.
func (h virtualHost) match(u *url.URL) (s *site, ambiguous bool) {
	if h[0].Path == "" {
		return h[0], false
	}
	var literal, normalized []string
	for _, segment := range strings.Split(cmp.Or(u.RawPath, u.EscapedPath()), "/")[1:] {
		decoded, err := url.PathUnescape(segment)
		if err != nil {
			return nil, true
		}
		literal = append(literal, decoded)
	}
	for segment := range strings.FieldsFuncSeq(u.Path, func(r rune) bool { return r == '/' || r == '\\' }) {
		switch segment, _, _ = strings.Cut(segment, ";"); segment { // Java servers drop path parameters
		case ".", "..":
			return nil, true
		case "":
		default:
			normalized = append(normalized, segment)
		}
	}
	if s = h.longest(literal); s != h.longest(normalized) {
		return nil, true
	}
	return s, false
}

func (h virtualHost) longest(segments []string) *site {
	for _, s := range h {
		if len(s.segments) <= len(segments) && slices.Equal(s.segments, segments[:len(s.segments)]) {
			return s
		}
	}
	return nil
}
