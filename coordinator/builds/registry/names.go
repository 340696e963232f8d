package registry

import (
	_ "crypto/sha256" // go-digest needs its algorithms linked
	_ "crypto/sha512"
	"net/url"
	"regexp"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

const maxName = 255

var (
	namePattern = regexp.MustCompile(`^[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*(/[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*)*$`)
	tagPattern  = lazyregexp.New(`^[a-zA-Z0-9_][a-zA-Z0-9._-]{0,127}$`)
)

func checkName(name string) error {
	if len(name) > maxName || !namePattern.MatchString(name) {
		return refusal(ci.Invalid, codeNameInvalid,
			"invalid repository name %q: use at most %d lower-case letters and digits, with . _ - or / between them", ci.Cut(name, 300), maxName)
	}
	return nil
}

func parseDigest(text string) (digest.Digest, error) {
	d, err := digest.Parse(text)
	if err != nil {
		return "", refusal(ci.Invalid, codeDigestInvalid, "invalid digest %q: expected sha256:HEX or sha512:HEX", ci.Cut(text, 200))
	}
	return d, nil
}

// reference is a tag or a digest.
type reference struct {
	tag    string
	digest digest.Digest
}

func parseReference(text string) (reference, error) {
	if strings.Contains(text, ":") {
		d, err := parseDigest(text)
		return reference{digest: d}, err
	}
	if !tagPattern.MatchString(text) {
		return reference{}, refusal(ci.Invalid, codeManifestInvalid,
			"invalid tag %q: use at most 128 letters, digits and . _ -, and do not begin with . or -", ci.Cut(text, 200))
	}
	return reference{tag: text}, nil
}

// String returns the reference as it follows a repository name.
func (r reference) String() string {
	if r.tag != "" {
		return ":" + r.tag
	}
	return "@" + r.digest.String()
}

// parseImage splits NAME:TAG or NAME@DIGEST.
func parseImage(image string) (name string, ref reference, err error) {
	name, text, pinned := strings.Cut(image, "@")
	name, tag, tagged := strings.Cut(name, ":")
	switch {
	case pinned:
		ref.digest, err = parseDigest(text)
	case tagged:
		ref, err = parseReference(tag)
	default:
		err = ci.Errorf(ci.Invalid, "%q names no image: use NAME:TAG or NAME@sha256:HEX", ci.Cut(image, 300))
	}
	if err != nil {
		return "", reference{}, err
	}
	return name, ref, checkName(name)
}

type endpoint int

const (
	endpointPing endpoint = iota
	endpointCatalog
	endpointUpload
	endpointBlob
	endpointManifest
	endpointTags
	endpointReferrers
)

// route is a parsed request path.
type route struct {
	endpoint endpoint
	name     string // of the repository, as the client wrote it
	last     string // digest, tag or upload ID
}

// parseRoute reads a path from its end, because a repository may be named "blobs" or "manifests".
func parseRoute(path string) (route, error) {
	rest, ok := strings.CutPrefix(path, "/v2/")
	switch {
	case path == "/v2" || path == "/v2/":
		return route{endpoint: endpointPing}, nil
	case ok && rest == "_catalog":
		return route{endpoint: endpointCatalog}, nil
	case strings.HasSuffix(rest, "/blobs/uploads"):
		rest += "/"
	}
	at := strings.LastIndexByte(rest, '/') + 1
	for _, e := range []struct {
		suffix   string
		endpoint endpoint
	}{
		{"/blobs/uploads/", endpointUpload},
		{"/blobs/", endpointBlob},
		{"/manifests/", endpointManifest},
		{"/tags/", endpointTags},
		{"/referrers/", endpointReferrers},
	} {
		name, found := strings.CutSuffix(rest[:at], e.suffix)
		if ok && found && (e.endpoint != endpointTags || rest[at:] == "list") {
			return route{e.endpoint, name, rest[at:]}, checkName(name)
		}
	}
	return route{}, ci.Errorf(ci.NotFound, "the registry has no endpoint %q", ci.Cut(path, 300))
}

// Address returns the HOST[:PORT] at which users reach the registry.
func (g *Registry) Address() string { return hostOf(g.cfg.URLs()[0]) }

// Canonical returns a tenant's image reference with ci.RegistryHost in place of an address of
// this cluster, so that any host pulls it without a login. It returns other references unchanged.
func (g *Registry) Canonical(tenant ci.TenantID, ref string) string {
	host, path, ok := strings.Cut(ref, "/")
	if !ok || !strings.ContainsAny(host, ".:") && host != "localhost" { // Docker Hub
		return ref
	}
	host = normalHost(host)
	// Other tenants keep pulling from the local address, which needs no login.
	if g.cfg.LocalAddress != "" && tenant == ci.DefaultTenant && host == normalHost(g.cfg.LocalAddress) {
		return ci.RegistryHost + "/" + string(tenant) + "/" + path
	}
	for _, address := range g.cfg.URLs() {
		if host == normalHost(hostOf(address)) {
			return ci.RegistryHost + "/" + path
		}
	}
	return ref
}

func hostOf(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return address
	}
	return u.Host
}

func normalHost(host string) string {
	host = strings.TrimSuffix(strings.ToLower(host), ":443")
	if port, ok := strings.CutPrefix(host, "localhost:"); ok {
		return "127.0.0.1:" + port
	}
	return host
}
