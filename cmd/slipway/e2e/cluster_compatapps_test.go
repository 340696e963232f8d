//go:build e2e && compat

package e2e

import (
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// appsUpgrade is a cluster of the third release, with what that release added.
type appsUpgrade struct {
	*platformUpgrade
	base string // BusyBox in the cluster's registry
	code *repo  // the source of the service's image

	// What the release has stored.
	image, backup, certificate string
	auditKey, auditExport      string
}

// TestE2ECompatApps upgrades a cluster of ccff5bdd node by node, under traffic and under a running
// GitHub Actions job. It then uses everything that the release has stored.
//
//test:suite compat
//test:once
//test:long
func TestE2ECompatApps(t *testing.T) {
	release := releaseBinary(t, "ccff5bd")
	needs.Image(t, actionsImage)
	needs.Image(t, stepPostgres)
	d := startPlatform(t, release, 3)
	nodes := &upgrade{t: t, release: release, current: d.f.bin, c: d.c, token: d.f.token}
	u := &appsUpgrade{platformUpgrade: &platformUpgrade{platform: d, nodes: nodes}}
	seats := d.c.seats

	d.f.bin = release
	u.base = d.f.pushBusybox("default")
	job := u.startActionsJob()
	u.buildWithRelease()
	u.deployShop()
	u.recordAnswers()
	d.f.awaitSignalPoint(job, "held")
	containers := u.servingContainers()
	stopTraffic := d.startTraffic("shop")

	// One new coordinator, as a follower and as the leader. It stores nothing that the release cannot read.
	d.f.bin = nodes.current
	nodes.restart(seats[0], nodes.current)
	nodes.lead(seats[1])
	u.refusesLevel5()
	nodes.lead(seats[0])
	u.refusesLevel5()
	u.awaitTick()
	nodes.restart(seats[0], release)
	u.verify(seats[0])

	for _, s := range seats {
		nodes.restart(s, nodes.current)
	}
	u.verify(seats[2])
	d.f.passes(actionsWorkflow(" { job: { runs-on: ubuntu-latest, steps: [run: docker version] } }")) // on the old agent
	d.f.must("agent", "upgrade", "--wait")

	// The release's job still holds the tenant's engine during the first build.
	u.buildsCorrectly()
	u.finishActionsJob(job)
	u.buildsCorrectly()
	stopTraffic()
	now := u.servingContainers()
	if len(now) != 2 || !slices.Equal(now, containers) {
		t.Errorf("the upgrade changed the containers from %q to %q", containers, now)
	}

	u.checkImage()
	u.checkCertificate()
	u.checkMetrics()
	u.awaitTick()
	u.checkDatabase()
	u.checkAuditChain()
	u.usesLevel5()
	nodes.refusesDowngrade(seats[2])
}

// deleteFirstRelease deletes a release that no deployment needs.
var deleteFirstRelease = []string{"release", "rm", "r1", "--service", "spare", "--yes"}

// refusesLevel5 checks that a new and an old coordinator refuse what the old one cannot store, and that none halts.
func (u *appsUpgrade) refusesLevel5() {
	u.t.Helper()
	runs := u.f.must("runs", "ls", "-o", "name").stdout
	for i, s := range u.c.seats[:2] {
		f := u.nodes.cli(u.nodes.current, s)
		for _, args := range [][]string{{"run", "--local", "--no-cache"}, deleteFirstRelease} {
			res := f.in(u.code.dir, args...)
			if res.code == 0 || !refusal.MatchString(res.stderr) {
				u.t.Errorf("coordinator %d gives no clear refusal: %s", i, res)
			}
		}
	}
	u.nodes.healthy()
	now := u.f.must("runs", "ls", "-o", "name").stdout
	if now != runs {
		u.t.Errorf("a refused request changed the runs from %q to %q", runs, now)
	}
}

func (u *appsUpgrade) usesLevel5() {
	u.t.Helper()
	u.buildsCorrectly("--no-cache")
	u.f.must(deleteFirstRelease...)
	left := u.f.do("release", "ls", "--service", "spare", "-o", "name").stdout
	if strings.Contains(left, "r1") {
		u.t.Errorf("the deleted release is still listed: %s", left)
	}
}
