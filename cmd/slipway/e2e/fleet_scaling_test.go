//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// scalingFleet returns a fleet with the example driver and the empty pool "burst", and the driver's path.
func scalingFleet(t testing.TB) (*fleet, string) {
	f := startFleet(t, noDocker(), withEnv("DOCKER_HOST=unix:///nonexistent"))
	return f, addScalingPool(t, f)
}

// addScalingPool installs the example driver, creates the pool "burst", and returns the driver's path.
func addScalingPool(t testing.TB, f *fleet) string {
	example, err := os.ReadFile("../../../deploy/scalers/local")
	if err != nil {
		t.Fatal(err)
	}
	driver := filepath.Join(f.DataDir, "coordinator", "scalers", "local")
	if err := os.MkdirAll(filepath.Dir(driver), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(driver, example, 0o755); err != nil {
		t.Fatal(err)
	}
	f.must("pool", "create", "burst", "--shared")
	t.Cleanup(func() { f.do("pool", "unscale", "burst", "--timeout", "30s") })
	return driver
}

// localHosts counts what the example driver would list.
func localHosts(driver string) int {
	hosts, _ := os.ReadDir(filepath.Join(filepath.Dir(driver), "local-hosts"))
	return len(hosts)
}

// burst returns a workflow of independent steps for the queue "burst".
func burst(steps int, command string) string {
	var list []string
	for i := range steps {
		list = append(list, fmt.Sprintf(`{ id: s%d, needs: [], run: %q }`, i, command))
	}
	return `{ timeout: 10m, defaults: { executor: process, queue: burst }, steps: [` + strings.Join(list, ", ") + `] }`
}

// hostsUsed returns on how many agents a run's steps have passed, each in one attempt.
func hostsUsed(t testing.TB, run *runJSON) int {
	t.Helper()
	agents := map[string]bool{}
	for _, s := range run.Steps {
		a := s.last(t)
		if a.State != "succeeded" || a.Number != 1 {
			t.Errorf("step %s: attempt %d is %s: %s", s.ID, a.Number, a.State, a.Message)
		}
		agents[a.Agent] = true
	}
	return len(agents)
}

// TestE2EPoolScales takes a pool of real agents from zero and back with the example driver, across a
// crash of the coordinator, and then gives each step its own host.
func TestE2EPoolScales(t *testing.T) {
	t.Parallel()
	f, driver := scalingFleet(t)
	shows := func(text string, args ...string) {
		t.Helper()
		f.eventually(fmt.Sprintf("%v shows %q", args, text), func() bool { return strings.Contains(f.do(args...).String(), text) })
	}
	shows("there is no program", "pool", "scale", "burst", "--command", "locla", "--max", "2")
	f.must("pool", "scale", "burst", "--command", "local", "--max", "2", "--slots", "2", "--queue", "burst", "--idle", "2s")
	shows("while it scales", "pool", "rm", "burst")

	run := f.submit(burst(5, "until test -e "+filepath.Join(f.DataDir, "agent", "go")+"; do sleep 0.1; done"))
	for i := range 4 {
		f.awaitStep(run.ID, fmt.Sprint("s", i), "running")
	}
	shows("maximum of 2 hosts", "step", "why", run.ID+"/s4")
	f.kill()
	f.start()
	shows("2 hosts, 4 running steps, 1 waiting", "pool", "show", "burst")
	t.Log(f.must("pool", "show", "burst"))
	if n := localHosts(driver); n != 2 {
		t.Errorf("the driver has %d hosts, want 2", n)
	}
	f.touch("go")
	if n := hostsUsed(t, f.wait(run.ID)); n != 2 {
		t.Errorf("the steps ran on %d hosts, want 2", n)
	}
	f.eventually("the driver has no hosts", func() bool { return localHosts(driver) == 0 })
	shows("0 hosts, 0 running", "pool", "show", "burst")

	f.must("pool", "scale", "burst", "--single-use", "--idle", "1h")
	single := f.run(burst(3, "echo alone"))
	if n := hostsUsed(t, single); n != 3 {
		t.Errorf("3 steps ran on %d single-use hosts", n)
	}
	f.eventually("the used hosts are gone", func() bool { return localHosts(driver) == 0 })
	shows("alone", "logs", single.ID+"/s2")
	shows("pool burst", "usage", "--by", "agent")
	shows("attempt 1 on "+single.step(t, "s2").last(t).Agent, "step", "why", single.ID+"/s2")
	f.must("pool", "unscale", "burst")
	f.must("pool", "rm", "burst")
	shows("pool.stop_host", "audit", "ls")
}

// TestE2EScaledHostLeavesNoEngine removes an agent whose private engine is still running.
func TestE2EScaledHostLeavesNoEngine(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Image(t, dockerClients)
	f := startFleet(t)
	driver := addScalingPool(t, f)
	f.must("pool", "scale", "burst", "--command", "local", "--max", "1", "--queue", "burst", "--idle", "1h")
	run := f.passes(privateWorkflow(privateStep("a", "queue: burst,", "true")))
	var step struct {
		Attempts []struct {
			AgentID string `json:"agent_id"`
		}
	}
	err := json.Unmarshal([]byte(f.must("step", "show", run.ID+"/a", "-o", "json").stdout), &step)
	if err != nil {
		t.Fatal(err)
	}
	label := "label=io.slipway.agent=" + step.Attempts[0].AgentID
	objects := func() []string {
		return append(f.containers(label), strings.Fields(docker(t, "network", "ls", "-q", "--filter", label))...)
	}
	if len(objects()) == 0 {
		t.Fatalf("the running host has nothing with %s", label)
	}
	f.must("pool", "scale", "burst", "--max", "0")
	f.eventually("the host is gone", func() bool { return localHosts(driver) == 0 })
	left := objects()
	if len(left) > 0 {
		t.Errorf("the host has left containers or networks: %v", left)
	}
}

// BenchmarkScaleFromZero compares the time from a submit to the step's start with the time
// that the same driver takes, when called directly, until its agent is ready.
func BenchmarkScaleFromZero(b *testing.B) {
	f, driver := scalingFleet(b)
	f.must("pool", "scale", "burst", "--command", "local", "--max", "1", "--queue", "burst", "--idle", "1s")
	var alone, scaled []float64
	for b.Loop() {
		alone = append(alone, timeDriver(b, f, driver).Seconds())
		began := time.Now()
		started := f.passes(burst(1, "true")).step(b, "s0").last(b).StartedAt
		scaled = append(scaled, started.Sub(began).Seconds())
		f.eventually("the pool is empty", func() bool { return strings.Contains(f.must("pool", "show", "burst").String(), " 0 hosts,") })
	}
	slices.Sort(alone)
	slices.Sort(scaled)
	b.ReportMetric(alone[len(alone)/2], "driver-s")
	b.ReportMetric(scaled[len(scaled)/2], "step-start-s")
}

func timeDriver(b *testing.B, f *fleet, driver string) time.Duration {
	var token struct {
		Secret    string   `json:"secret"`
		Addresses []string `json:"addresses"`
	}
	f.must("agent", "token", "create", "--pool", "burst", "-o", "json").decode(b, &token)
	call := func(verb string) {
		cmd := exec.Command(driver, verb, "direct")
		cmd.Dir = filepath.Dir(driver)
		cmd.Env = append(os.Environ(), "DOCKER_HOST=unix:///nonexistent", "SLIPWAY_NAME=direct",
			"SLIPWAY_SCALER_BINARY="+f.bin, "SLIPWAY_JOIN_TOKEN="+token.Secret, "SLIPWAY_JOIN_ADDRESSES="+token.Addresses[0])
		if out, err := cmd.CombinedOutput(); err != nil {
			b.Fatalf("%v: %s", err, out)
		}
	}
	began := time.Now()
	call("start")
	f.eventually("the agent is ready", func() bool { return f.named("direct") != nil })
	var list struct {
		Agents []struct {
			Name     string    `json:"name"`
			JoinedAt time.Time `json:"joined_at"`
		} `json:"agents"`
	}
	f.must("agent", "ls", "-o", "json").decode(b, &list)
	var took time.Duration
	for _, a := range list.Agents {
		if a.Name == "direct" {
			took = a.JoinedAt.Sub(began)
		}
	}
	f.must("agent", "remove", "direct", "--yes")
	call("stop")
	return took
}
