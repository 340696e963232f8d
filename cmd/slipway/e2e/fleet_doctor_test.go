//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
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

// TestE2EDoctorAfterRemoval checks that a stopped coordinator fails the check only while it is a member.
func TestE2EDoctorAfterRemoval(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	first := c.add("z1", 1)
	first.ready()
	second := c.add("z2", 0)
	second.ready()
	c.agreed(c.seats, 2, 1)
	dir := filepath.Join(c.home, "agent")
	token := strings.TrimSpace(c.must(first.URL, "agent", "token", "create", "--quiet"))
	c.must(first.URL, "agent", "join", first.NodeAddr, "--token", token, "--data", dir)
	if err := os.WriteFile(filepath.Join(dir, "agent.yaml"), []byte("executors: [process]\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	c.eventually("the second coordinator has saved its peer", func() bool {
		out, _ := c.slipway("", "doctor", "--coordinator", second.config)
		return strings.Contains(out, first.NodeAddr)
	})
	second.end(syscall.SIGKILL)
	out, code := c.slipway("", "doctor", "--data", dir)
	if code != 1 || !strings.Contains(out, second.NodeAddr) {
		t.Errorf("with a stopped member, the exit code is %d:\n%s", code, out)
	}
	out, _ = c.slipway("", "doctor", "--coordinator", second.config)
	if strings.Contains(out, "was removed") {
		t.Errorf("a stopped member counts as removed:\n%s", out)
	}

	c.must(first.URL, "cluster", "remove", second.Node, "--yes", "--reason", "replaced")
	out = c.must("", "doctor", "--data", dir)
	if !strings.Contains(out, first.NodeAddr) || strings.Contains(out, second.NodeAddr) {
		t.Errorf("want only the remaining member:\n%s", out)
	}
	out, code = c.slipway("", "doctor", "--coordinator", second.config)
	if code != 1 || !strings.Contains(out, "was removed") || strings.Contains(out, "compare the clocks") {
		t.Errorf("on the removed coordinator, the exit code is %d:\n%s", code, out)
	}
}
