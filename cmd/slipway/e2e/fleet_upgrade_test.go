//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

const oldVersion = "v0.0.1"

// oldBinary is slipway as an earlier release: the same code under another version.
var oldBinary = sync.OnceValues(func() (string, error) {
	if bin := os.Getenv("SLIPWAY_OLD_BIN"); bin != "" {
		return bin, nil
	}
	dir, err := os.MkdirTemp("", "slipway-e2e-bin-")
	if err != nil {
		return "", err
	}
	atEnd(func() { _ = os.RemoveAll(dir) })
	bin := filepath.Join(dir, "slipway")
	// Without -trimpath, as make builds: then all but the linking is done already.
	cmd := exec.Command("go", "build", "-ldflags", "-s -w -X github.com/slipway-ci/slipway/shared/version.Version="+oldVersion, "-o", bin, "github.com/slipway-ci/slipway/cmd/slipway")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("cannot build the earlier release: %w\n%s", err, out)
	}
	return bin, nil
})

// oldPool starts so many agents of the earlier release in the pool builders, each with a
// program of its own, and a step on each of them that ends once the file go is there.
func (f *fleet) oldPool(n int, env ...string) (hosts []*host, run *runJSON) {
	f.t.Helper()
	built, err := oldBinary()
	if err != nil {
		f.t.Fatal(err)
	}
	// The agents get hard links to a copy, because the temporary directory may be another file system.
	bin := f.path("slipway-old")
	out, err := exec.Command("cp", built, bin).CombinedOutput()
	if err != nil {
		f.t.Fatalf("%v\n%s", err, out)
	}
	f.must("pool", "create", "builders", "--shared")
	token := strings.TrimSpace(f.must("agent", "token", "create", "--pool", "builders", "--uses", fmt.Sprint(n), "--quiet").stdout)
	var steps []string
	for i := range n {
		name := fmt.Sprintf("h%02d", i)
		dir := f.path(name)
		f.must("agent", "join", f.Node, "--token", token, "--data", dir)
		own := filepath.Join(dir, "slipway")
		if err := os.Link(bin, own); err != nil {
			f.t.Fatal(err)
		}
		hosts = append(hosts, f.hostOf(own, name, dir, false, env...))
		steps = append(steps, fmt.Sprintf(`{ id: %s, needs: [], tags: { host: %s }, run: "until test -e %s; do sleep 0.5; done; echo done" }`, name, name, f.path("go")))
	}
	run = f.submit(`{ timeout: 1h, defaults: { executor: process }, steps: [` + strings.Join(steps, ", ") + `] }`)
	f.eventually("a step runs on every agent", func() bool {
		for _, s := range f.show(run.ID).Steps {
			if s.State != "running" {
				return false
			}
		}
		return true
	})
	return hosts, run
}

// letGo ends the steps of an old pool, which must have taken one attempt each.
func (f *fleet) letGo(run *runJSON) {
	f.t.Helper()
	if err := os.WriteFile(f.path("go"), nil, 0o644); err != nil {
		f.t.Fatal(err)
	}
	r := f.wait(run.ID)
	if r.State != "passed" {
		f.t.Errorf("run is %s: %s", r.State, r.states())
	}
	for _, s := range r.Steps {
		if len(s.Attempts) != 1 {
			f.t.Errorf("step %s took %d attempts", s.ID, len(s.Attempts))
		}
	}
}

// versions counts the agents of the pool by their version.
func (f *fleet) versions() map[string]int {
	f.t.Helper()
	var list struct{ Agents []agentJSON }
	f.must("agent", "ls", "-o", "json").decode(f.t, &list)
	got := map[string]int{}
	for _, a := range list.Agents {
		if a.Pool == "builders" {
			got[a.Version]++
		}
	}
	return got
}

// TestE2EUpgradeAgents: six agents, with `make chaos` twenty, get the program of the
// coordinator, a part of them at a time, while each runs a step, and no step notices.
//
//test:suite e2e chaos
func TestE2EUpgradeAgents(t *testing.T) {
	t.Parallel()
	agents, part := 6, "34%"
	if testkit.Full() {
		agents, part = 20, "10%"
	}
	f := startFleet(t, noDocker())
	hosts, run := f.oldPool(agents)
	if got := f.versions(); got[oldVersion] != agents {
		t.Fatalf("before: %v", got)
	}
	began := time.Now()
	res := f.must("agent", "upgrade", "--pool", "builders", "--max-parallel", part, "--wait")
	t.Logf("%d agents upgraded, 2 at a time, each with a step: %s", agents, time.Since(began).Round(100*time.Millisecond))
	if !strings.Contains(res.stdout, fmt.Sprintf("done: %d of %[1]d agents are upgraded", agents)) {
		t.Errorf("%s", res)
	}
	if got := f.versions(); len(got) != 1 || got[oldVersion] != 0 {
		t.Errorf("after: %v", got)
	}
	f.letGo(run)
	for _, h := range hosts {
		if h.proc.Exited() {
			t.Errorf("the process of %s has ended", h.name)
		}
	}
	if _, err := os.Stat(filepath.Join(hosts[0].dir, "slipway.old")); err != nil {
		t.Errorf("the old program: %v", err)
	}
}

// TestE2EUpgradeHalts: a program that does not come up on the first agent is taken back
// there, and the others are left alone.
func TestE2EUpgradeHalts(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker(), failpoints(t))
	_, run := f.oldPool(3, "SLIPWAY_TEST_BROKEN=it is broken")
	res := f.do("agent", "upgrade", "--pool", "builders", "--max-parallel", "1", "--wait")
	if res.code == 0 || !strings.Contains(res.stderr, "reverted to the previous binary") || !strings.Contains(res.stderr, "it is broken") {
		t.Errorf("%s", res)
	}
	if out := f.must("agent", "upgrade", "--status").stdout; strings.Count(out, "waiting") != 2 || strings.Count(out, "failed") < 1 {
		t.Errorf("the status:\n%s", out)
	}
	if got := f.versions(); got[oldVersion] != 3 {
		t.Errorf("after: %v", got)
	}
	f.letGo(run)
	if res := f.do("agent", "upgrade", "--to", "v9.9.9"); res.code != 2 || !strings.Contains(res.stderr, "upgrade the coordinators first") {
		t.Errorf("to a version that nobody has: %s", res)
	}
}
