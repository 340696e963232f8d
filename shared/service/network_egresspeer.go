package service

import (
	"slices"
	"strconv"
	"strings"
)

// privateSuffixes end the host names that are taken to have no public address.
var privateSuffixes = []string{".internal", ".local", ".localhost", ".lan", ".corp", ".home.arpa"}

// AllowsURL reports whether the rules allow the address of an external peer. It resolves no name, so the answer
// for one is certain only if no rule has its port. Internet is taken to allow a name that looks public.
func (e *Egress) AllowsURL(url string) (allowed, certain bool) {
	if e == nil {
		return true, true
	}
	host, port := hostAndPort(url)
	_, isIPv4 := parseIPv4(host)
	if isIPv4 || strings.HasPrefix(host, "[") {
		return e.Covers(Destination("tcp", host, port)), true
	}
	hasPort := func(r EgressRule) bool {
		return r.Protocol == "" || (r.Protocol == "tcp" && r.From <= int(port) && int(port) <= r.To)
	}
	if !slices.ContainsFunc(e.Rules, hasPort) {
		return false, true
	}
	network := Internet
	hasSuffix := func(suffix string) bool { return strings.HasSuffix(host, suffix) }
	if !strings.Contains(host, ".") || slices.ContainsFunc(privateSuffixes, hasSuffix) {
		network = "0.0.0.0/0"
	}
	return e.Covers(EgressRule{Network: network, Protocol: "tcp", From: int(port), To: int(port)}), false
}

// hostAndPort splits the URL of an external peer, which the service file's parser has validated.
func hostAndPort(url string) (host string, port uint16) {
	scheme, host, _ := strings.Cut(strings.ToLower(url), "://")
	if end := strings.IndexAny(host, "/?#"); end >= 0 {
		host = host[:end]
	}
	host = host[strings.LastIndex(host, "@")+1:]
	colon := strings.LastIndex(host, ":")
	number, err := strconv.ParseUint(host[colon+1:], 10, 16)
	switch {
	case colon >= 0 && err == nil:
		return host[:colon], uint16(number)
	case scheme == "https":
		return host, 443
	}
	return host, 80
}
