package service

import (
	"slices"
	"strings"
)

// TLS is the key `tls` of a service file.
type TLS struct {
	// Auto obtains a certificate by ACME for each name that no other certificate covers.
	Auto bool `json:",omitempty"`
	// Redirect answers plain HTTP with a redirect to HTTPS.
	Redirect bool `json:",omitempty"`
}

// String returns the setting as a short text, or "" for nil.
func (t *TLS) String() string {
	if t == nil {
		return ""
	}
	text := "provided"
	if t.Auto {
		text = "auto"
	}
	if !t.Redirect {
		text += ", without redirect"
	}
	return text
}

// AllHosts returns all entries of the key `hosts`.
func (c *Config) AllHosts() []string { return slices.Concat(c.Hosts, c.HostPatterns) }

// SplitHost splits an entry of `hosts` into its host name, which may be a wildcard, and its path.
// The path is empty or starts with a slash.
func SplitHost(entry string) (host, path string) {
	if i := strings.IndexByte(entry, '/'); i >= 0 {
		return entry[:i], entry[i:]
	}
	return entry, ""
}

// IsWildcard reports whether a host name starts with the label *, which stands for exactly one label.
func IsWildcard(host string) bool { return strings.HasPrefix(host, "*.") }

// WildcardOf returns the wildcard that matches a host name. A wildcard matches itself.
func WildcardOf(host string) string {
	_, parent, _ := strings.Cut(host, ".")
	return "*." + parent
}

// Covers reports whether a certificate with these DNS names is valid for a host name or wildcard.
func Covers(names []string, host string) bool {
	wildcard := WildcardOf(host)
	return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, host) || strings.EqualFold(name, wildcard) })
}

// Site is a public name of a route that needs more than an entry in Route.Hosts. It takes
// precedence over such an entry.
type Site struct {
	Host string // a name or a wildcard
	Path string `json:",omitempty"`
	// Except lists the names that a wildcard does not match, because they are reserved for other tenants.
	Except   []string `json:",omitempty"`
	Redirect bool     `json:",omitempty"`
	// Certificate is the ID of one of Route.Certificates. Without it, the environment's certificate serves.
	Certificate string `json:",omitempty"`
	// Thumbprint identifies the cluster's ACME account. With it, a proxy can answer any HTTP-01 challenge of that account.
	Thumbprint string `json:",omitempty"`
}

// KeyPair is a tenant's certificate with its private key, in PEM.
type KeyPair struct{ ID, Chain, Key string }
