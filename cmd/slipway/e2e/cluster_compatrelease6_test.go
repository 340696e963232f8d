//go:build e2e && compat

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// release6Upgrade is a cluster of the sixth release, with what that release added.
type release6Upgrade struct {
	*release5Upgrade

	retriedRun string // has failed again in a retry with a parameter
}

// TestE2ECompatRelease6 stops and upgrades a cluster of be6f643e, under traffic and under steps that
// hold caches. It then uses everything that the release has stored.
//
//test:suite compat
//test:once
//test:long
func TestE2ECompatRelease6(t *testing.T) {
	release := releaseBinary(t, "be6f643")
	d := startPlatform(t, release, 3)
	nodes := &upgrade{t: t, release: release, current: d.f.bin, c: d.c, token: d.f.token}
	apps := &appsUpgrade{platformUpgrade: &platformUpgrade{platform: d, nodes: nodes}}
	u := &release6Upgrade{release5Upgrade: &release5Upgrade{appsUpgrade: apps}}

	d.f.bin = release
	u.deploy("shop", "open", volumeConfig)
	u.fillToolCache()
	u.fillCaches()
	u.failRetry()
	u.scalePool()
	d.f.must("pool", "refresh", "burst")
	u.checkScaling()
	u.record("service history beta --service shop -o json")
	spanning := u.startSpanningRun()
	containers := u.servingContainers()
	stopTraffic := d.startTraffic("shop")

	u.upgradeAll()
	stopTraffic()
	now := u.servingContainers()
	if len(now) == 0 || !slices.Equal(now, containers) {
		t.Errorf("the upgrade changed the containers from %q to %q", containers, now)
	}

	u.finishSpanningRun(spanning)
	u.checkScaling()
	u.checkRetry()
	u.checkToolCache() // adds the host "new"
	u.checkCaches()
}

// releasedCaches has the further keys of a cache of each kind, by its path.
var releasedCaches = []struct {
	path, keys string
	remote     bool
}{
	{path: "downloads", keys: "mode: shared"},
	{path: "locked", keys: "mode: exclusive"},
	{path: "node_modules"},
	{path: "vendor", keys: "scope: step"},
	{path: "modules", keys: "mode: shared, scope: tenant", remote: true},
	{path: "gems", keys: "mode: exclusive", remote: true},
	{path: "target", remote: true},
}

// useCaches runs a step that adds its host's name to a program in each cache. It expects the names that
// earlier steps have added: local in the caches without remote, and remote in the others.
func (u *release6Upgrade) useCaches(host, version, local, remote string) {
	u.t.Helper()
	var caches []string
	var script, want strings.Builder
	for _, c := range releasedCaches {
		caches = append(caches, fmt.Sprintf("{ path: %[1]s, key: %[1]s-%s, restore: %[1]s-v1, remote: %[3]t, %s }", c.path, version, c.remote, c.keys))
		fmt.Fprintf(&script, `echo %[1]s: $(test ! -L %[1]s/link || %[1]s/link)
			mkdir -p %[1]s/bin; echo echo %[2]s >>%[1]s/bin/tool; chmod 750 %[1]s/bin/tool; ln -sf bin/tool %[1]s/link
		`, c.path, host)
		names := local
		if c.remote {
			names = remote
		}
		fmt.Fprintln(&want, strings.TrimSpace(c.path+": "+names))
	}
	r := u.f.passes(fmt.Sprintf("name: cached\nsteps: [{ id: s, executor: process, timeout: 5m, tags: { host: %s }, cache: [%s], run: %q }]",
		host, strings.Join(caches, ", "), script.String()))
	got := u.f.rawLog(r.ID + "/s")
	if got != want.String() {
		u.t.Errorf("with the keys of %s, a step on %s sees\n%swant\n%s%s", version, host, got, &want, u.f.allLogs(r))
	}
}

// fillCaches leaves what checkCaches expects.
func (u *release6Upgrade) fillCaches() {
	u.t.Helper()
	for _, earlier := range []string{"", "h1", "h1 h1"} {
		u.useCaches("h1", "v1", earlier, earlier)
	}
}

// checkCaches reads the release's archives on a new host and its directories on the old one, by restore and by key.
func (u *release6Upgrade) checkCaches() {
	u.t.Helper()
	const released = "h1 h1 h1"
	u.useCaches("new", "v2", "", released)
	u.useCaches("h1", "v3", released, released)
	u.useCaches("h1", "v1", released, released)
	u.useCaches("h1", "v1", released+" h1", released+" h1")
}

// startSpanningRun starts a run whose steps use caches before, during and after the upgrade.
func (u *release6Upgrade) startSpanningRun() string {
	u.t.Helper()
	r := u.f.submit(fmt.Sprintf(`
name: spanning
defaults:
  executor: process
  timeout: 10m
  retry: []
  tags: { host: h1 }
  cache: [{ path: dist, key: dist }, { path: out, key: out, remote: true }, { path: store, key: store, mode: shared }]
  after: echo $SLIPWAY_STEP | tee -a dist/steps out/steps store/steps >/dev/null
steps:
  - { id: before, run: "true" }
  - { id: during, run: "until test -e %s; do sleep 0.2; done" }
  - { id: after, run: cat dist/steps out/steps store/steps }
`, u.f.path("upgraded")))
	u.f.awaitStep(r.ID, "during", "running")
	return r.ID
}

func (u *release6Upgrade) finishSpanningRun(run string) {
	u.t.Helper()
	u.f.lift(u.f.path("upgraded"))
	r := u.f.wait(run)
	got := u.f.rawLog(run + "/after")
	if r.State != "passed" || !strings.HasPrefix(got, strings.Repeat("before\nduring\n", 3)) {
		u.t.Errorf("the last step of a run that spans the upgrade sees %q:\n%s", got, u.f.allLogs(r))
	}
}

// failRetry stores a workflow with the release's new keys, and a parameter that outlasts its retry.
func (u *release6Upgrade) failRetry() {
	u.t.Helper()
	u.retriedRun = u.f.run(fmt.Sprintf(`
name: retried
params: { flavor: { default: plain } }
defaults: { executor: process, timeout: 5m, silence_timeout: 4m, tags: { host: h1 } }
steps:
  - { id: build, run: "true" }
  - { id: test, run: test -e %s }
  - id: report
    needs: [{ step: test, allow_failure: true }]
    secrets: [{ name: ABSENT, optional: true }]
    before: flavor=$PARAM_FLAVOR
    run: echo $flavor ${ABSENT-unset}
`, u.f.path("upgraded"))).ID
	u.f.must("runs", "retry", u.retriedRun, "--from", "build", "--param", "flavor=spicy")
	u.f.wait(u.retriedRun)
}

func (u *release6Upgrade) checkRetry() {
	u.t.Helper()
	u.f.must("runs", "retry", u.retriedRun)
	r := u.f.wait(u.retriedRun)
	got := u.f.rawLog(r.ID + "/report")
	if r.State != "passed" || r.tries() != "build=2 test=3 report=3" || got != "spicy unset\n" {
		u.t.Errorf("the retry has %s after the attempts %s, and reports %q", r.State, r.tries(), got)
	}
}
