// Package clientaddr finds the address of an HTTP client behind trusted load balancers.
package clientaddr

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

const header = "X-Forwarded-For"

// ParseNetworks parses the IP addresses and CIDR ranges of the setting key.
func ParseNetworks(key string, texts []string) ([]netip.Prefix, error) {
	var networks []netip.Prefix
	for _, text := range texts {
		network, err := netip.ParsePrefix(text)
		ip, ipErr := netip.ParseAddr(text)
		if ipErr == nil {
			network, err = ip.Unmap().Prefix(ip.Unmap().BitLen())
		}
		if err != nil {
			return nil, ci.FieldErrorf(ci.Invalid, key, "invalid entry %q in %s: use an IP address or a range such as 10.0.0.0/16", text, key)
		}
		networks = append(networks, network)
	}
	return networks, nil
}

// FromHeader returns the last address in X-Forwarded-For that is not a trusted proxy: each proxy appends its own
// client, and that client can forge all earlier entries. At an unreadable entry or the start of the list, it returns
// the trusted proxy that it has reached, or the zero Addr. The caller must trust the author of the last entry.
func FromHeader(h http.Header, trusted []netip.Prefix) netip.Addr {
	var client netip.Addr
	// Some proxies add a header line instead of extending the client's.
	chain := strings.Join(h.Values(header), ",")
	for chain != "" {
		i := strings.LastIndexByte(chain, ',')
		ip := parse(strings.TrimSpace(chain[i+1:]))
		if !ip.IsValid() {
			break
		}
		client = ip
		if !contains(trusted, ip) {
			break
		}
		chain = chain[:max(i, 0)]
	}
	return client
}

// Handler sets RemoteAddr to the client's address, with port 0, in the requests that come from a trusted proxy.
func Handler(trusted []netip.Prefix, next http.Handler) http.Handler {
	if len(trusted) == 0 {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var client netip.Addr
		if contains(trusted, parse(r.RemoteAddr)) {
			client = FromHeader(r.Header, trusted)
		}
		if client.IsValid() {
			r = r.WithContext(r.Context()) // a copy
			r.RemoteAddr = netip.AddrPortFrom(client, 0).String()
		}
		next.ServeHTTP(w, r)
	})
}

// parse reads an IP address with or without a port. It returns the zero Addr for anything else.
func parse(text string) netip.Addr {
	ip, err := netip.ParseAddr(text)
	if err != nil {
		withPort, _ := netip.ParseAddrPort(text) // zero after an error
		ip = withPort.Addr()
	}
	return ip.Unmap().WithZone("")
}

func contains(networks []netip.Prefix, ip netip.Addr) bool {
	return slices.ContainsFunc(networks, func(network netip.Prefix) bool { return network.Contains(ip) })
}
