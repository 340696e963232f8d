package docker

import (
	"net/netip"
	"testing"
)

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
