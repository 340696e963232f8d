//go:build e2e

package docker_test

import (
	"fmt"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Heavy output does not exhaust a step's memory or process limit, with or without a reader.
func TestE2EFloodWithinLimits(t *testing.T) {
	t.Parallel()
	const size = 200 << 20
	r := open(t, newConfig())
	for _, late := range []bool{false, true} {
		h := start(t, r, runtime.Spec{
			Image:     runtimetest.Image,
			Script:    fmt.Sprintf("yes 0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcde | head -c %d; yes warned | head -c 7000000 >&2; grep Threads /proc/1/status", size),
			Resources: ci.Resources{Memory: 16 << 20, Pids: 4},
		})
		var got tally
		if late {
			if _, err := r.Wait(t.Context(), h); err != nil {
				t.Fatal(err)
			}
		}
		if err := r.Logs(t.Context(), h, "", &got); err != nil {
			t.Fatal(err)
		}
		e, err := r.Wait(t.Context(), h)
		if err != nil || e.Code != 0 || e.Reason != "" {
			t.Errorf("late %t: it ends with %+v, %v", late, e, err)
		}
		if want := size + 7_000_000 + len(got.last) + 1; got.bytes != want || len(got.gaps) > 0 {
			t.Errorf("late %t: %d bytes were read, want %d; gaps %q", late, got.bytes, want, got.gaps)
		}
		t.Logf("late %t: %s; %s", late, got.last, e.Usage.CPU)
	}
}
