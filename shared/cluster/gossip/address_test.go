package gossip

import (
	"net/netip"
	"testing"
)

func TestAdvertised(t *testing.T) {
	t.Parallel()
	ip := netip.MustParseAddr
	eth := nic{addrs: []netip.Addr{ip("192.0.2.7")}}
	inner := nic{addrs: []netip.Addr{ip("10.0.0.7")}}
	docker := nic{bridge: true, addrs: []netip.Addr{ip("172.17.0.1")}}
	for name, c := range map[string]struct {
		out  netip.Addr
		all  []nic
		want string
	}{
		"behind a router":              {ip("10.0.0.7"), []nic{inner, docker}, ""},
		"of a provider's inner net":    {ip("100.100.0.7"), nil, ""},
		"on the internet":              {ip("192.0.2.7"), []nic{eth}, "192.0.2.7"},
		"there, with Docker":           {ip("192.0.2.7"), []nic{eth, docker}, "192.0.2.7"},
		"there, with an inner network": {ip("192.0.2.7"), []nic{docker, eth, inner}, "10.0.0.7"},
		"without a way out":            {netip.Addr{}, []nic{docker, inner}, "10.0.0.7"},
		"with nothing":                 {netip.Addr{}, nil, ""},
	} {
		if got := choose(c.out, c.all); got != c.want {
			t.Errorf("%s: others are told %q, want %q", name, got, c.want)
		}
	}
}
