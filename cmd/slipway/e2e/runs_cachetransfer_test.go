//go:build e2e

package e2e

import (
	"strings"
	"syscall"
	"testing"
)

// gatedInstall has a pause in which the host of install can leave.
const gatedInstall = `
timeout: 10m
x-cache: &cache { path: node_modules, key: deps }
defaults: { executor: process }
steps:
  - { id: install, PLACE, cache: *cache, run: echo $SLIPWAY_RUN_ID >node_modules/library }
  - { id: pause, block: Continue }
  - { id: test, cache: *cache, run: 'grep "${SLIPWAY_RUN_ID:?}" node_modules/library' }
`

// afterLeaving runs install at a place, and test on the fleet's own agent after leave.
func afterLeaving(f *fleet, place string, leave func()) *runJSON {
	run := f.submit(strings.Replace(gatedInstall, "PLACE", place, 1))
	f.awaitStep(run.ID, "pause", "blocked")
	leave()
	f.must("step", "approve", run.ID+"/pause")
	return f.wait(run.ID)
}

func TestE2ECacheOutlivesItsHost(t *testing.T) {
	t.Parallel()
	f, driver := scalingFleet(t)
	expectTransfer := func(name string, run *runJSON) {
		t.Helper()
		log := f.allLogs(run)
		if run.State != "passed" || !strings.Contains(log, "fetched from another host") {
			t.Errorf("%s: the run has %s:\n%s", name, run.State, log)
		}
	}
	awaitNoHosts := func() { f.eventually("the driver has no hosts", func() bool { return localHosts(driver) == 0 }) }
	f.must("pool", "scale", "burst", "--command", "local", "--max", "1", "--queue", "burst", "--idle", "2s")
	expectTransfer("scaled down", afterLeaving(f, "queue: burst", awaitNoHosts))
	f.must("pool", "scale", "burst", "--single-use", "--idle", "1h")
	expectTransfer("single-use", afterLeaving(f, "queue: burst", awaitNoHosts))

	for _, name := range []string{"drained", "lost"} {
		f.kit(f.path(name))
		f.host(name, f.path(name), true)
	}
	lost := afterLeaving(f, "tags: { host: lost }", func() { f.must("agent", "remove", "lost", "--yes", "-m", "test") })
	shown := f.do("runs", "show", lost.ID).String()
	if lost.State != "failed" || !strings.Contains(shown, "which also repeats step install") {
		t.Errorf("after the loss of the host:\n%s", shown)
	}
	expectTransfer("drained", afterLeaving(f, "tags: { host: drained }", func() {
		f.must("agent", "drain", "drained", "--wait")
		f.must("agent", "remove", "drained", "--yes", "-m", "test")
	}))
}

// requiredInstall needs the files of install on another host, and allows no retry.
const requiredInstall = `
timeout: 10m
x-cache: &cache { path: deps, key: deps }
defaults: { executor: process, retry: [] }
steps:
  - { id: install, tags: { host: HOST }, cache: *cache, run: echo $SLIPWAY_RUN_ID >deps/library }
  - { id: pause, block: Continue }
  - { id: test, tags: { host: tester }, cache: *cache, run: 'echo "found $(cat deps/library)."' }
`

func TestE2ERequiredCacheWaitsOrFails(t *testing.T) {
	t.Parallel()
	f := startFleet(t)
	join := func(name, dir string) *host {
		f.kit(f.path(dir))
		return f.host(name, f.path(dir), true)
	}
	join("tester", "tester")
	leave := func(h *host) string {
		run := f.submit(strings.Replace(requiredInstall, "HOST", h.name, 1))
		f.awaitStep(run.ID, "pause", "blocked")
		h.end(syscall.SIGTERM)
		f.must("step", "approve", run.ID+"/pause")
		return run.ID
	}
	expectFiles := func(id string, installs int) {
		t.Helper()
		run := f.wait(id)
		log := f.allLogs(run)
		if run.State != "passed" || !strings.Contains(log, "found "+id+".") || len(run.step(t, "install").Attempts) != installs {
			t.Errorf("the run has %s, and should have passed after %d installs:\n%s", run.State, installs, log)
		}
	}
	rebooting := join("rebooting", "rebooting")
	delayed := leave(rebooting)
	lost := leave(join("lost", "lost"))
	for _, id := range []string{delayed, lost} {
		f.eventually("the step has tried to fetch the files", func() bool { return len(f.show(id).step(t, "test").Attempts) > 1 })
		f.eventually("the step waits for their host", func() bool {
			return strings.Contains(f.do("runs", "show", id).String(), "it needs the files that step install left on agent")
		})
	}

	rebooting.start(true)
	expectFiles(delayed, 1)

	f.must("agent", "remove", "lost", "--yes", "-m", "test")
	failed := f.wait(lost)
	shown := f.do("runs", "show", lost).String()
	if failed.State != "failed" || !strings.Contains(shown, "are lost: its host has left the fleet") || strings.Contains(f.allLogs(failed), "found .") {
		t.Fatalf("after the loss of the host:\n%s", shown)
	}
	join("lost", "replacement")
	f.must("runs", "retry", lost)
	f.awaitStep(lost, "pause", "blocked")
	f.must("step", "approve", lost+"/pause")
	expectFiles(lost, 2)
}
