package docker

import (
	"net/netip"
	"testing"
)

func TestDirectRoutes(t *testing.T) {
	const table = `Iface	Destination	Gateway 	Flags	RefCnt	Use	Metric	Mask		MTU	Window	IRTT
eth0	00000000	0100FE0A	0003	0	0	0	00000000	0	0	0
tun0	00000000	00000000	0001	0	0	0	00000000	0	0	0
tun0	000013AC	00000000	0001	0	0	0	0000FFFF	0	0	0
tun0	000014AC	010013AC	0003	0	0	0	0000FFFF	0	0	0
`
	got := directRoutes(table)
	if len(got) != 1 || got[0] != netip.MustParsePrefix("172.19.0.0/16") {
		t.Errorf("the direct routes are %v", got)
	}
}

func TestFreeSubnet(t *testing.T) {
	t.Parallel()
	ranges := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/28"), netip.MustParsePrefix("10.1.0.0/25"), netip.MustParsePrefix("10.2.0.0/27")}
	used := []netip.Prefix{netip.MustParsePrefix("10.1.0.32/30")}
	for _, want := range []string{"10.1.0.0/27", "10.1.0.64/27", "10.1.0.96/27", "10.2.0.0/27"} {
		within, got := freeSubnet(ranges, used)
		if got.String() != want || !within.Contains(got.Addr()) {
			t.Fatalf("got %s in %s, want %s", got, within, want)
		}
		used = append(used, got)
	}
	if _, got := freeSubnet(ranges, used); got.IsValid() {
		t.Errorf("got %s from full ranges", got)
	}
}
