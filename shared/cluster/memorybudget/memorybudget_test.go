package memorybudget

import (
	"testing"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

func TestLowestLimitApplies(t *testing.T) {
	unlimited := func() (uint64, error) { return 0, memlimit.ErrNoLimit }
	for name, c := range map[string]struct {
		host, cgroup memlimit.Provider
		want         Budget
	}{
		"no cgroup limit":      {memlimit.Limit(8), unlimited, 8},
		"small container":      {memlimit.Limit(8), memlimit.Limit(2), 2},
		"limit above the host": {memlimit.Limit(8), memlimit.Limit(1 << 63), 8},
		"unknown":              {unlimited, unlimited, 0},
	} {
		got := lowest(c.host, c.cgroup)
		if got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
