package publicaddr

import (
	"net/netip"
	"strings"
	"testing"
)

// These addresses are only classified, never dialed.
func TestPermitted(t *testing.T) {
	t.Parallel()
	check := func(want bool, addresses string, allow ...netip.Prefix) {
		t.Helper()
		for text := range strings.FieldsSeq(addresses) {
			if got := Permitted(netip.MustParseAddr(text), allow); got != want {
				t.Errorf("Permitted(%s, %v) = %v", text, allow, got)
			}
		}
	}
	check(true, `8.8.8.8 172.32.0.1 100.128.0.1 ::ffff:8.8.8.8 2606:4700::1 64:ff9b::808:808`)
	check(false, `127.0.0.1 127.9.9.9 0.0.0.0 0.1.2.3 10.0.0.1 172.16.0.1 172.31.255.255 192.168.1.1 169.254.0.7 100.64.0.1
		192.0.0.8 198.18.0.1 224.0.0.1 240.0.0.1 255.255.255.255 :: ::1 ::ffff:127.0.0.1 ::ffff:10.0.0.1 ::10.0.0.1
		fe80::1 fe80::1%eth0 fc00::1 fd12::1 fec0::1 ff02::1 64:ff9b::a00:1 64:ff9b:1::1 2002:a00:1::1 2001::1 2001:db8::1%eth0`)
	office := netip.MustParsePrefix("10.20.0.0/16")
	check(true, `10.20.1.1 ::ffff:10.20.1.1 8.8.8.8`, office)
	check(false, `10.21.0.1 127.0.0.1`, office)
}
