package fairshare

import "testing"

func TestGreedyTenantsLeaveHalf(t *testing.T) {
	used := 0
	for _, want := range []int{256, 128, 64} {
		held := 0
		for Allows(held, used, 512) {
			held++
			used++
		}
		if held != want {
			t.Fatalf("a tenant has taken %d, want %d", held, want)
		}
	}
}
