package spec

import (
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/service"
)

const maxHosts, maxHostName, maxHostPath = 20, 253, 200

var (
	tlsKeys = keySet{
		what: "tls", known: words(`certificate redirect`),
		hints: map[string]string{"cert": uploadHint, "key": uploadHint, "cert_file": uploadHint, "key_file": uploadHint},
	}
	// pathSegment has only characters that no client or server needs to escape.
	pathSegment = regexp.MustCompile(`^[A-Za-z0-9._~-]+$`)
)

const uploadHint = "upload a certificate with `slipway certificate add`, and write tls: provided"

// hosts reads host names, wildcards and names with a path.
func (r *serviceReader) hosts(n *yaml.Node, c *service.Config) {
	c.Hosts, c.HostPatterns = nil, nil
	for _, entry := range r.nameSet(n, "hosts", maxHosts, r.hostEntry) {
		if strings.ContainsAny(entry, "*/") {
			c.HostPatterns = append(c.HostPatterns, entry)
		} else {
			c.Hosts = append(c.Hosts, entry)
		}
	}
}

func (r *serviceReader) hostEntry(n *yaml.Node, what string) (string, bool) {
	text, ok := r.brief(n, what, maxHostName+maxHostPath)
	if !ok {
		return text, false
	}
	host, path := service.SplitHost(text)
	host, path = strings.TrimSuffix(strings.ToLower(host), "."), strings.TrimSuffix(path, "/")
	name, segments := strings.TrimPrefix(host, "*."), strings.Split(path, "/")[1:]
	switch {
	case strings.Contains(name, "*") || name != host && !strings.Contains(name, "."):
		r.errorf(n, codeValue, `* stands for the first label before a domain, as in "*.shop.example.com"`, "%s is not a wildcard", short(host))
	case len(host) > maxHostName || !hostName.MatchString(name):
		r.errorf(n, codeValue, "as in shop.example.com or example.com/shop, without a scheme or port", "%s is not a host name", short(text))
	case len(path) > maxHostPath:
		r.errorf(n, codeLimit, "", "the path of %s is longer than %d characters", host, maxHostPath)
	case strings.Contains(path, "*"):
		r.errorf(n, codeValue, "a path matches everything below it, as in example.com/shop", "the path %s cannot have a wildcard", short(path))
	case slices.ContainsFunc(segments, func(s string) bool { return !pathSegment.MatchString(s) || s == "." || s == ".." }):
		r.errorf(n, codeValue, "use letters, digits and . _ ~ - between single slashes", "cannot route by the path %s", short(path))
	case len(segments) > 0 && segments[0] == ".slipway":
		r.errorf(n, codeValue, "", "the path /.slipway is reserved for the proxy")
	}
	return host + path, true
}

// tls reads auto, provided, none, or a mapping that is merged over the inherited setting.
func (r *serviceReader) tls(n *yaml.Node, c *service.Config) {
	if isNone(n) {
		c.TLS = nil
		return
	}
	setting, source := service.TLS{Auto: true, Redirect: true}, n
	if n.Kind == yaml.MappingNode {
		if c.TLS != nil {
			setting = *c.TLS
		}
		m := r.mapping(n, tlsKeys)
		if v := m.at("redirect"); v != nil {
			setting.Redirect, _ = r.boolean(v, "redirect")
		}
		if source = m.at("certificate"); source == nil && c.TLS == nil {
			r.errorf(n, codeMissing, "add certificate: auto or certificate: provided", "tls does not name a source of certificates")
		}
	}
	if source != nil {
		name, _ := r.oneOf(source, "tls", "auto", "provided")
		setting.Auto = name == "auto"
	}
	c.TLS = &setting
}

// settleTLS refuses tls where no proxy would terminate it. An environment that is not public does not inherit it,
// and a sandbox does not inherit automatic certificates: each pull request would use up the CA's rate limits.
func (r *serviceReader) settleTLS(d *draft) {
	c := &d.Config
	switch {
	case c.TLS == nil || d.invalid["tls"]:
	case !c.Public && d.own("tls"):
		r.errorf(d.set["tls"].node, codeValue, "the proxy terminates TLS only for public traffic", "tls needs a public HTTP service with a port")
	case !c.Public:
		c.TLS = nil
	case d.Sandbox != nil && !d.own("tls"):
		c.TLS = &service.TLS{Redirect: c.TLS.Redirect}
	}
}
