package earlygc

import (
	"os"
	"os/exec"
	"runtime/metrics"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

func gcPercent() uint64 {
	sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

var percentAtStart uint64

// This runs directly after the package's own init.
func init() { percentAtStart = gcPercent() }

func TestUsualSettingReturns(t *testing.T) {
	t.Parallel()
	if os.Getenv("GOGC") != "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run", t.Name())
		cmd.Env = append(os.Environ(), "GOGC=")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("without GOGC: %v\n%s", err, out)
		}
		return
	}
	if percentAtStart != startPercent {
		t.Errorf("the process started with GOGC=%d, want %d", percentAtStart, startPercent)
	}
	testkit.Eventually(t, "GOGC is 100 again", func() bool { return gcPercent() == 100 })
}
