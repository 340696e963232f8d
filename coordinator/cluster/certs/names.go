package certs

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// resolveTimeout limits all DNS lookups for one certificate. Startup waits for them.
const resolveTimeout = time.Second

// Names is the configuration from which a certificate's host names are derived.
type Names struct {
	APIAdvertise, PublicURL string          // URLs
	Listen, NodeAdvertise   string          // HOST:PORT
	Seeds                   func() []string // gossip addresses; may be nil
}

// hosts returns the subject alternative names of the certificate.
func (n Names) hosts(ctx context.Context) []string {
	names := []string{"localhost", "127.0.0.1", "::1"}
	if name, err := os.Hostname(); err == nil {
		names = append(names, name)
	}
	for _, address := range []string{n.APIAdvertise, n.PublicURL} {
		if u, err := url.Parse(address); err == nil && u.Hostname() != "" {
			names = append(names, u.Hostname())
		}
	}
	for _, addr := range []string{n.Listen, n.NodeAdvertise} {
		if host, _, err := net.SplitHostPort(addr); err == nil && host != "" {
			names = append(names, host)
		}
	}
	if ip, err := ownAddress(); err == nil && ip != nil {
		names = append(append(names, ip.String()), n.resolve(ctx, ip)...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ownAddress is the address under which this host is most likely to be reached:
// the first private one, else the first that is not loopback; nil for none.
func ownAddress() (net.IP, error) {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("cannot read the addresses of this host: %w", err)
	}
	var found net.IP
	for _, a := range addrs {
		n, ok := a.(*net.IPNet)
		switch {
		case !ok || !n.IP.IsGlobalUnicast():
		case n.IP.To4() != nil && n.IP.IsPrivate():
			return n.IP, nil
		case found == nil:
			found = n.IP
		}
	}
	return found, nil
}

// Reachable returns the address to advertise for a listener: the configured one, else
// the listener's, with this host's address in place of a wildcard. Errors name the
// configuration key.
func Reachable(ln net.Listener, advertised, key string) (string, error) {
	if advertised != "" {
		return advertised, nil
	}
	a, ok := ln.Addr().(*net.TCPAddr)
	if !ok || !a.IP.IsUnspecified() {
		return ln.Addr().String(), nil
	}
	ip, err := ownAddress()
	if err != nil {
		return "", ci.FieldErrorf(ci.Internal, key, "cannot choose an address to advertise: %w; set %s", err, key)
	}
	if ip == nil {
		return "", ci.FieldErrorf(ci.Invalid, key, "cannot choose an address to advertise: this host has no address but loopback; set %s", key)
	}
	return (&net.TCPAddr{IP: ip, Port: a.Port}).String(), nil
}

// resolve returns the reverse DNS names of ip and the seeds that resolve to it. If DNS is
// unavailable, those names are left out.
func (n Names) resolve(ctx context.Context, ip net.IP) []string {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	names, _ := net.DefaultResolver.LookupAddr(ctx, ip.String())
	for i := range names {
		names[i] = strings.TrimSuffix(names[i], ".")
	}
	if n.Seeds == nil {
		return names
	}
	for _, seed := range n.Seeds() {
		host, _, err := net.SplitHostPort(seed)
		if err != nil || net.ParseIP(host) != nil {
			continue
		}
		if at, _ := net.DefaultResolver.LookupHost(ctx, host); slices.Contains(at, ip.String()) {
			names = append(names, host)
		}
	}
	return names
}
