//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
)

// faultyPool has one group, "only", whose driver runs a line of shell before each start of the example driver.
type faultyPool struct {
	*fleet
	test   *testing.T
	driver string
}

func startFaultyPool(t *testing.T, flags ...string) *faultyPool {
	f, driver := scalingFleet(t)
	p := &faultyPool{fleet: f, test: t, driver: driver}
	p.install("faulty", "#!/bin/sh\nset -a\nSLIPWAY_NOTICE_EC2=off\nSLIPWAY_TAGS=gpu=a100\n[ $1 != start ] || . ./before\nexec ./local \"$@\"\n")
	p.install("before", "")
	f.must(append([]string{"pool", "scale", "burst", "--group", "only", "--command", "faulty", "--queue", "burst", "--max", "1"}, flags...)...)
	return p
}

func (p *faultyPool) file(name string) string { return filepath.Join(filepath.Dir(p.driver), name) }

func (p *faultyPool) install(name, text string) {
	err := os.WriteFile(p.file(name), []byte(text), 0o755)
	if err != nil {
		p.test.Fatal(err)
	}
}

func (p *faultyPool) shows(text string, args ...string) {
	p.test.Helper()
	p.eventually(fmt.Sprintf("%v shows %q", args, text), func() bool { return strings.Contains(p.do(args...).String(), text) })
}

// hostOf waits for a run of one step to pass, and returns its host.
func (p *faultyPool) hostOf(run string) string {
	p.test.Helper()
	last := p.wait(run).step(p.test, "s0").last(p.test)
	if last.State != "succeeded" {
		p.test.Fatalf("the step is %s: %s", last.State, last.Message)
	}
	return last.Agent
}

func (p *faultyPool) vanish(host string) {
	dir := p.file("local-hosts/" + host)
	text, err := os.ReadFile(dir + "/pid")
	if err != nil {
		p.test.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		p.test.Fatal(err)
	}
	err = syscall.Kill(pid, syscall.SIGKILL)
	if err != nil {
		p.test.Fatal(err)
	}
	p.eventually("the machine is deleted", func() bool { return os.RemoveAll(dir) == nil })
}

// TestE2EPoolRecoversFromBadStarts has a step wait through a failed start, a host that is too small and one that leaves.
func TestE2EPoolRecoversFromBadStarts(t *testing.T) {
	t.Parallel()
	p := startFaultyPool(t, "--idle", "1h")
	first := p.hostOf(p.submit(burst(1, "true")).ID)
	p.install("before", "echo no capacity; exit 1")
	p.must("agent", "drain", first)
	run := p.submit(`{ steps: [{ id: s0, executor: process, queue: burst, tags: { gpu: a100 }, resources: { memory: 512Mi }, run: "true" }] }`)
	p.shows("after a pause of", "step", "why", run.ID+"/s0")
	p.shows("no capacity", "cluster", "status")

	p.install("before", "SLIPWAY_CAPACITY_MEMORY=256Mi")
	p.shows("cannot run a waiting step: it has 256 MiB", "pool", "show", "burst")
	p.install("before", "")
	p.must("pool", "scale", "burst")
	p.hostOf(run.ID)

	p.install("before", "SLIPWAY_NOTICE_FILE=$PWD/before")
	p.must("pool", "scale", "burst", "--min", "1")
	p.must("pool", "refresh", "burst")
	p.shows("before it finished any step", "cluster", "status")
	p.shows("group burst/only is removed", "pool", "unscale", "burst")
}

// TestE2EPoolReplacesHosts refreshes a busy host and loses the next, while EC2 recommends that each of them leaves.
func TestE2EPoolReplacesHosts(t *testing.T) {
	t.Parallel()
	var polls atomic.Int32
	metadata := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/instance-action") {
			polls.Add(1)
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(metadata.Close)
	p := startFaultyPool(t, "--idle", "1h", "--slots", "2")
	p.install("before", "SLIPWAY_NOTICE_EC2_URL="+metadata.URL+" SLIPWAY_NOTICE_EC2=on")
	busy := p.submit(burst(1, "until test -e "+p.file("go")+"; do sleep 0.1; done"))
	p.awaitStep(busy.ID, "s0", "running")
	polls.Store(0)
	p.eventually("the agent has checked for notices", func() bool { return polls.Load() >= 2 })
	old := p.hostOf(p.submit(burst(1, "true")).ID)

	p.shows("group burst/only is replacing 1 host", "pool", "refresh", "burst")
	p.shows("draining", "pool", "show", "burst")
	next := p.submit(burst(1, "true"))
	p.shows("including 1 draining", "step", "why", next.ID+"/s0")
	p.install("go", "")
	replacement := p.hostOf(next.ID)
	if p.hostOf(busy.ID) != old || replacement == old {
		t.Fatalf("the refresh has interrupted a step, or has kept %s", old)
	}
	p.shows("pool.refresh", "audit", "ls")

	lost := p.submit(burst(1, "while test -e "+p.file("local-hosts/"+replacement)+"; do sleep 0.1; done"))
	p.awaitStep(lost.ID, "s0", "running")
	p.vanish(replacement)
	if p.hostOf(lost.ID) == replacement {
		t.Error("the step was not retried")
	}
	p.shows("the machine of agent "+replacement+" is gone", "step", "show", lost.ID+"/s0", "-o", "json")
	p.must("pool", "refresh", "burst", "--wait")
	if localHosts(p.driver) > 0 {
		t.Error("an old host remains after --wait")
	}

	p.must("pool", "scale", "burst", "--min", "1")
	p.must("pool", "refresh", "burst", "--wait")
	p.install("before", "echo broken image; exit 1")
	refresh := p.do("pool", "refresh", "burst", "--wait")
	if refresh.code == 0 || !strings.Contains(refresh.stderr, "has no working new host") {
		t.Errorf("want a failed refresh:\n%s", refresh)
	}
}

// TestE2EPoolOfRefusingAgents has a host that is unhealthy from its start, and then hosts that take fewer steps than they have slots.
func TestE2EPoolOfRefusingAgents(t *testing.T) {
	t.Parallel()
	p := startFaultyPool(t, "--single-use")
	p.install("before", "SLIPWAY_HEALTH_INTERVAL=1s SLIPWAY_HEALTH_COMMAND='test -e "+p.file("healthy")+"'")
	run := p.submit(burst(1, "true"))
	p.shows("health_command failed", "pool", "show", "burst")
	p.install("healthy", "")
	hostsUsed(t, p.wait(run.ID))

	p.shows("0 hosts, 0 running", "pool", "show", "burst")
	p.install("before", "SLIPWAY_MAX_STEPS=1")
	p.must("pool", "scale", "burst", "--single-use=false", "--slots", "2", "--idle", "15s")
	p.hostOf(p.submit(burst(2, "true")).ID)
	shown := p.do("pool", "show", "burst").String()
	if !strings.Contains(shown, "its agent has left") || strings.Contains(shown, "try the group again") {
		t.Errorf("want a host that has left without a failure:\n%s", shown)
	}
}
