//go:build e2e && compat

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// TestE2ECompatRelease8 upgrades a cluster of 0c288064 node by node, under traffic and under runs that
// hold an image and cache versions. It uses what the release has stored, including a workspace, at every stage.
//
//test:suite e2e core compat
//test:once
//test:long
func TestE2ECompatRelease8(t *testing.T) {
	release := releaseBinary(t, previousRelease)
	needs.Image(t, dockerClients)
	needs.Image(t, stepPostgres)
	d := startPlatform(t, release, 3)
	nodes := &upgrade{t: t, release: release, current: d.f.bin, c: d.c, token: d.f.token}
	apps := &appsUpgrade{platformUpgrade: &platformUpgrade{platform: d, nodes: nodes}}
	u := &release7Upgrade{release6Upgrade: &release6Upgrade{release5Upgrade: &release5Upgrade{appsUpgrade: apps}}}
	seats := d.c.seats

	d.f.bin = release
	u.deployRotatedShop()
	u.useCaches("h1", "v1", "", "")
	d.f.must("tenant", "quota", "default", "--max-step-time", "1h")
	u.labeledRun = u.submitLabeled().ID
	u.startHeldRun()
	project := d.f.newRepo(map[string]string{".gitignore": "out\n"})
	u.buildIncrementally(project, 1)
	continued := u.startContinuedRun(project)
	u.record("service history beta --service shop -o json", "runs ls --label order=7 -o name")
	spanning := u.startSpanningRun()
	containers := u.servingContainers()
	stopTraffic := d.startTraffic("shop")

	// One new coordinator leads. It stores nothing that the release cannot read.
	d.f.bin = nodes.current
	nodes.restart(seats[0], nodes.current)
	nodes.lead(seats[0])
	u.useCaches("h1", "v1", "h1", "h1")
	u.buildIncrementally(project, 1) // the default shell has changed
	nodes.restart(seats[0], release)
	u.verify(seats[0])

	for _, s := range seats {
		nodes.restart(s, nodes.current)
	}
	u.verify(seats[2])
	u.useCaches("h1", "v1", "h1 h1", "h1 h1") // on the release's agent
	d.f.joined("new", seats[0].NodeAddr)
	u.continueHeldRun("mixed", "moved") // a new agent fetches from the release's
	u.buildIncrementally(project, 2)
	d.f.must("agent", "upgrade", "h1", "--wait")
	stopTraffic()
	now := u.servingContainers()
	if len(now) == 0 || !slices.Equal(now, containers) {
		t.Errorf("the upgrade changed the containers from %q to %q", containers, now)
	}

	u.finishSpanningRun(spanning)
	u.continueHeldRun("upgraded", "kept")
	u.f.must("step", "approve", continued+"/upgraded")
	u.f.awaitPass(continued)
	const sources = "incremental_paths: [.slipway]" // each run has a workflow file of its own
	u.buildIncrementally(project, 1, sources)       // the release's agent has not recorded its masks
	u.buildIncrementally(project, 2, sources)
	u.checkCaches()
	u.checkKeyAndLimit()
	u.checkRotations()
}

// startContinuedRun leaves a workspace, whose files a step must find after an approval.
func (u *release7Upgrade) startContinuedRun(project *repo) string {
	u.t.Helper()
	run := u.f.startIn(project, `
name: continued
workspace: continue
defaults: { executor: process, timeout: 5m, retry: [], tags: { host: h1 } }
steps:
  - { id: write, run: echo kept >out }
  - { id: upgraded, block: Continue after the upgrade }
  - { id: read, run: grep kept out }
`)
	u.f.eventually("the run has left its workspace", func() bool { return u.f.show(run).step(u.t, "write").State == "passed" })
	return run
}

// buildIncrementally adds a line to an ignored file, and expects a second step to find one line for each build since a clean one.
func (u *release7Upgrade) buildIncrementally(project *repo, builds int, keys ...string) {
	u.t.Helper()
	run := u.f.startIn(project, strings.Join(keys, "\n")+`
name: incremental
workspace: incremental
defaults: { executor: process, timeout: 5m, retry: [], tags: { host: h1 } }
steps:
  - { id: build, run: echo built >>out }
  - { id: count, run: wc -l <out }
`)
	u.f.awaitPass(run)
	got := strings.TrimSpace(u.f.rawLog(run + "/count"))
	if got != fmt.Sprint(builds) {
		u.t.Errorf("the workspace has the output of %s builds, want %d:\n%s", got, builds, u.f.allLogs(u.f.show(run)))
	}
}
