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

// TestE2ECompatApps stops and upgrades a cluster of ccff5bdd, under traffic and under a running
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

	u.upgradeAll()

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

func (u *appsUpgrade) usesLevel5() {
	u.t.Helper()
	u.buildsCorrectly("--no-cache")
	u.f.must(deleteFirstRelease...)
	left := u.f.do("release", "ls", "--service", "spare", "-o", "name").stdout
	if strings.Contains(left, "r1") {
		u.t.Errorf("the deleted release is still listed: %s", left)
	}
}
