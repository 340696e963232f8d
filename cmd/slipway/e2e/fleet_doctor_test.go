//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestE2EDoctor: the host of an agent that does not run is fine; without its coordinator
// it is not.
func TestE2EDoctor(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	dir := f.path("h1")
	f.kit(dir)
	if err := os.WriteFile(filepath.Join(dir, "agent.yaml"), []byte("executors: [process]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	type finding struct{ Check, State, Found, Do string }
	look := func(code int) map[string]finding {
		t.Helper()
		res := f.do("doctor", "--data", dir, "-o", "json")
		if res.code != code {
			t.Errorf("want exit code %d: %s", code, res)
		}
		var got struct{ Findings []finding }
		res.decode(t, &got)
		all := map[string]finding{}
		for _, one := range got.Findings {
			all[one.Check] = one
		}
		return all
	}
	for check, found := range look(0) {
		if found.State == "fail" || (check == "S3" || check == "clock" || check == "certificate" || strings.HasPrefix(check, "coordinator")) && found.State != "ok" {
			t.Errorf("%s: %+v", check, found)
		}
	}
	f.terminate()
	if all := look(1); all["coordinator "+f.Node].State != "fail" || all["S3"].State != "fail" || all["S3"].Do == "" {
		t.Errorf("without a fleet: %+v", all)
	}
}
