//go:build e2e

package e2e

import (
	"encoding/json"
	"os/exec"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// TestE2EBench keeps the benchmark of the fleet alive: what it prints is a
// measurement, and that it prints one is what can be tested.
//
//test:suite load
func TestE2EBench(t *testing.T) {
	needs.Image(t, busybox)
	bin, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("go", "run", "../../bench", "-bin", bin, "-quick", "-run", "^(process step|follow process|webhook step)$", "-o", "json").Output()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	var got struct {
		Rows []struct {
			Name        string
			Unit        string
			Floor, Ours float64
			N           int
		}
	}
	if err := json.Unmarshal(out, &got); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	found := map[string]bool{}
	for _, r := range got.Rows {
		found[r.Name] = r.Ours > 0 && r.N > 0
		t.Logf("%s: floor %.1f, ours %.1f %s, n=%d", r.Name, r.Floor, r.Ours, r.Unit, r.N)
	}
	for _, name := range []string{"one process step", "line of a process step to logs -f", "webhook to status"} {
		if !found[name] {
			t.Errorf("no figure for %q in:\n%s", name, out)
		}
	}
}
