package agent

import (
	"net/netip"
	"testing"

	"github.com/slipway-ci/slipway/agent/network/proxy"
)

func TestProxyAddressesFollowGossip(t *testing.T) {
	for _, c := range []struct {
		settings              proxy.Settings
		bind, listen, address string
	}{
		{proxy.Settings{}, "0.0.0.0:0", "invalid IP", "10.0.0.5"},
		{proxy.Settings{}, "127.0.0.1:0", "127.0.0.1", "127.0.0.1"},
		{proxy.Settings{Listen: netip.MustParseAddr("10.1.0.5")}, "127.0.0.1:0", "10.1.0.5", "10.1.0.5"},
		{proxy.Settings{Listen: netip.IPv4Unspecified(), Advertise: "host.internal"}, "0.0.0.0:0", "0.0.0.0", "host.internal"},
	} {
		if got := proxySettings(c.settings, c.bind, "10.0.0.5:7072"); got.Listen.String() != c.listen || got.Advertise != c.address {
			t.Errorf("%+v gives %+v", c, got)
		}
	}
}
