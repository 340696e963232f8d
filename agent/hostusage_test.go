package agent

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/fleet/orders"
)

func TestUsageOf(t *testing.T) {
	t.Parallel()
	const cores = "\ncpu0 1\ncpu1 1\ncpu2 1\ncpu3 1\nintr 5\n"
	got := usageOf("cpu  100 0 100 1000 50 0 0 0 90 0"+cores, "cpu  120 0 105 1070 55 0 0 0 110 0"+cores,
		"MemTotal:    4096 kB\nMemFree:  512 kB\nMemAvailable:   3072 kB\n")
	want := orders.HostUsage{CPUs: 4, CPUsUsed: 1, Memory: 4 << 20, MemoryUsed: 1 << 20}
	if *got != want {
		t.Errorf("got %+v, want %+v", *got, want)
	}
}
