package earlygc

import (
	"os"
	"runtime/metrics"
	"testing"

	"github.com/slipway-ci/slipway/internal/base/testkit"
)

func TestUsualSettingReturns(t *testing.T) {
	t.Parallel()
	testkit.Eventually(t, "GOGC is 100 again", func() bool {
		sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(sample)
		return sample[0].Value.Uint64() == 100 || os.Getenv("GOGC") != ""
	})
}
