//go:build e2e && chaos

package e2e

import (
	"context"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

// TestE2ESlowStore: a store that takes a log more slowly than it is printed, with
// a quota that holds a tenth of it, costs not one byte and holds no step up.
//
//test:suite chaos
//test:once
func TestE2ESlowStore(t *testing.T) {
	t.Parallel()
	b := startBadStore(t)
	if _, err := b.net.Toxics.AddToxicJson(strings.NewReader(
		`{"name": "slow", "type": "bandwidth", "stream": "upstream", "toxicity": 1.0, "attributes": {"rate": 3000}}`)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.net.Toxics.RemoveToxic(context.Background(), "slow") })
	f := b.fleetOn(t, "--log-spool", "8Mi")
	printed := f.path("printed")
	begin := time.Now()
	// Base64 of noise: it is sent about as large as it is printed.
	r := f.submit("timeout: 3m\nsteps:\n- { id: noise, executor: process, outputs: [sha256], run: '" +
		`head -c 12000000 /dev/urandom | base64 | tee "$SLIPWAY_WORKSPACE/noise"; sha256sum "$SLIPWAY_WORKSPACE/noise" | cut -d" " -f1 | sed "s/^/sha256=/" >> "$SLIPWAY_REPORT_DIR/outputs"; touch ` + printed + "; sleep 4' }\n")
	f.eventually("the step has printed it all", func() bool {
		_, err := os.Stat(printed)
		return err == nil
	})
	took := time.Since(begin)
	r = f.wait(r.ID)
	whole := time.Since(begin)
	m, want := r.step(t, "noise").last(t).Log, r.step(t, "noise").Outputs["sha256"]
	if r.State != "passed" || m.Truncated || m.SHA256 != want {
		t.Errorf("the run is %s; written was %s, the manifest says %+v; the agent says:\n%s", r.State, want, m, regexp.MustCompile(`(?m)^.* .*$`).FindAllString(f.must("logs", r.ID+"/noise").stdout, -1))
	}
	t.Logf("%.0f bytes printed in %s, in a store of 3 MB/s after %s; quota 8 MiB, 0 bytes left out", m.Bytes, took.Round(time.Millisecond), whole.Round(time.Millisecond))
}
