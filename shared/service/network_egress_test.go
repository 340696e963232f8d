package service

import (
	"net/netip"
	"testing"
)

func TestEgressCovers(t *testing.T) {
	t.Parallel()
	bound := &Egress{Rules: []EgressRule{{Network: "10.0.0.0/16"}, {Network: Internet, Protocol: "tcp", From: 80, To: 443}}}
	to := func(protocol, address string) EgressRule {
		ap := netip.MustParseAddrPort(address)
		return Destination(protocol, ap.Addr().String(), ap.Port())
	}
	for name, tc := range map[string]struct {
		rule EgressRule
		want bool
	}{
		"last address":      {to("udp", "10.0.255.255:1"), true},
		"next address":      {to("udp", "10.1.0.0:1"), false},
		"wider network":     {EgressRule{Network: "10.0.0.0/8"}, false},
		"public":            {to("tcp", "203.0.113.7:443"), true},
		"invalid":           {EgressRule{Network: "10.0.0.256/32"}, false},
		"IPv6":              {to("tcp", "[2001:db8::1]:443"), false},
		"other protocol":    {to("udp", "203.0.113.7:443"), false},
		"other port":        {to("tcp", "203.0.113.7:444"), false},
		"private":           {to("tcp", "172.31.0.2:443"), false},
		"shared":            {to("tcp", "100.64.0.1:443"), false},
		"internet":          {EgressRule{Network: Internet, Protocol: "tcp", From: 443, To: 443}, true},
		"all addresses":     {EgressRule{Network: "0.0.0.0/0", Protocol: "tcp", From: 443, To: 443}, false},
		"without any ports": {EgressRule{Network: Internet}, false},
	} {
		if got := bound.Covers(tc.rule); got != tc.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
