//go:build e2e && compat

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// release7Upgrade is a cluster of the seventh release, with what that release added.
type release7Upgrade struct {
	*release6Upgrade

	labeledRun string // has a label and an idempotency key
	heldRun    string // has left an image and a snapshot, and waits for approvals
	heldMark   string // the content of both
}

// TestE2ECompatRelease7 stops and upgrades a cluster of 718252d1, under traffic and under runs that
// hold an image and cache versions. It then uses everything that the release has stored.
//
//test:suite compat
//test:once
//test:long
func TestE2ECompatRelease7(t *testing.T) {
	release := releaseBinary(t, "718252d")
	needs.Image(t, dockerClients)
	needs.Image(t, stepPostgres)
	d := startPlatform(t, release, 3)
	nodes := &upgrade{t: t, release: release, current: d.f.bin, c: d.c, token: d.f.token}
	apps := &appsUpgrade{platformUpgrade: &platformUpgrade{platform: d, nodes: nodes}}
	u := &release7Upgrade{release6Upgrade: &release6Upgrade{release5Upgrade: &release5Upgrade{appsUpgrade: apps}}}

	d.f.bin = release
	u.deployRotatedShop()
	u.fillCaches()
	d.f.must("tenant", "quota", "default", "--max-step-time", "1h")
	u.labeledRun = u.submitLabeled().ID
	u.startHeldRun()
	u.record("service history beta --service shop -o json", "runs ls --label order=7 -o name")
	spanning := u.startSpanningRun()
	containers := u.servingContainers()
	stopTraffic := d.startTraffic("shop")

	u.upgradeAll()
	d.f.joined("new", d.c.seats[0].NodeAddr)
	u.continueHeldRun("mixed", "moved")
	stopTraffic()
	now := u.servingContainers()
	if len(now) == 0 || !slices.Equal(now, containers) {
		t.Errorf("the upgrade changed the containers from %q to %q", containers, now)
	}

	u.finishSpanningRun(spanning)
	u.continueHeldRun("upgraded", "kept")
	u.checkCaches()
	u.checkKeyAndLimit()
	u.checkRotations()
}

// rotatedShop has a secret that can change, unlike the one that platformServer checks.
var rotatedShop = strings.Replace(platformServer, "secrets: [KEY]", "secrets: [KEY, TOKEN]", 1) + `  env: { PAGE: open }
resources:
  db: { type: postgres, image: "` + stepPostgres + `" }
`

// deployRotatedShop revokes the secret of a service's first deployment, and changes the password of its running database.
func (u *release7Upgrade) deployRotatedShop() {
	u.t.Helper()
	f := u.f
	f.pipe("leaked-token", "secret", "set", "TOKEN")
	f.must("deploy", "beta", "--file", f.write("shop.yaml", "service: shop\n"+rotatedShop), "--image", busybox, "--wait")
	u.query("create table orders as select 'saved' as item")
	f.pipe("current-token", "secret", "set", "TOKEN", "--revoke")
	f.must("service", "rotate-password", "beta", "db", "--service", "shop", "--yes", "--wait")
}

// checkRotations returns to the first deployment, which must get the current secret and the current password.
func (u *release7Upgrade) checkRotations() {
	u.t.Helper()
	f := u.f
	f.must("rollback", "beta", "--service", "shop", "--to", "1", "--secrets", "previous", "--wait")
	inShop := func(script string) string {
		return strings.TrimSpace(f.must("service", "exec", "beta", "--service", "shop", "--", "sh", "-c", script).stdout)
	}
	token := inShop(`case $TOKEN in current-*) echo current;; *) echo another;; esac`)
	if token != "current" {
		u.t.Errorf("the rollback has %s version of the revoked secret", token)
	}
	item := f.must("service", "exec", "beta", "--service", "shop--db", "--", "psql", inShop("echo $DATABASE_URL"), "-Atc", "select item from orders").stdout
	if strings.TrimSpace(item) != "saved" {
		u.t.Errorf("with the service's password, the database has %q", item)
	}
}

const labeledKey = "order-7"

func labeledWorkflow(script string) string { return "name: labeled\n" + stepsOn("h1", script) }

func (u *release7Upgrade) submitLabeled() *runJSON {
	u.t.Helper()
	return u.f.passes(labeledWorkflow("true"), "--label", "order=7", "--idempotency-key", labeledKey)
}

// checkKeyAndLimit repeats the release's request, and then tries its key for another.
func (u *release7Upgrade) checkKeyAndLimit() {
	u.t.Helper()
	repeated := u.submitLabeled().ID
	if repeated != u.labeledRun {
		u.t.Errorf("the key of run %s has created run %s", u.labeledRun, repeated)
	}
	var other struct {
		Differed bool `json:"request_differed"`
	}
	err := u.f.api().call("RunService/SubmitRun", map[string]any{"workflow_yaml": labeledWorkflow("false"), "idempotency_key": labeledKey}, &other)
	if err != nil || !other.Differed {
		u.t.Errorf("another request with the key is not recognized: %v", err)
	}
	quota := u.f.must("tenant", "quota", "default").stdout
	if !strings.Contains(quota, "1h") {
		u.t.Errorf("the time limit of steps is missing:\n%s", quota)
	}
}

// startHeldRun leaves an image and a snapshot on the release's agent. Each of the later steps follows an approval.
func (u *release7Upgrade) startHeldRun() {
	u.t.Helper()
	u.heldMark = id.New()
	image := "held-" + strings.ToLower(u.heldMark)
	u.t.Cleanup(func() { docker(u.t, "image", "prune", "--all", "--force", "--filter", "label=mark="+u.heldMark) })
	u.heldRun = u.f.submit(fmt.Sprintf(`
name: held
defaults: { timeout: 5m, retry: [], cache: [{ path: dist, key: held, mode: snapshot }] }
steps:
  - id: build
    tags: { host: h1 }
    image: %[1]s
    docker: host
    run: |
      echo %[2]s >dist/mark
      printf 'FROM %[3]s\nCOPY mark /\n' | docker build -q --label mark=%[2]s -t %[4]s -f - dist
  - { id: mixed, block: true, cache: [] }
  - { id: moved, tags: { host: new }, executor: process, run: cat dist/mark dist/mark }
  - { id: upgraded, block: true, cache: [] }
  - { id: kept, tags: { host: h1 }, image: %[1]q, docker: host, run: "cat dist/mark; docker run --rm --pull never --network none %[4]s cat /mark" }
`, dockerClients, u.heldMark, busybox, image)).ID
	u.f.awaitStep(u.heldRun, "mixed", "blocked")
}

func (u *release7Upgrade) continueHeldRun(approval, step string) {
	u.t.Helper()
	u.f.awaitStep(u.heldRun, approval, "blocked")
	u.f.must("step", "approve", u.heldRun+"/"+approval)
	state := u.f.awaitStep(u.heldRun, step, "passed", "failed").State
	got := u.f.rawLog(u.heldRun + "/" + step)
	if state != "passed" || got != strings.Repeat(u.heldMark+"\n", 2) {
		u.t.Errorf("step %s has %s, and has seen %q:\n%s", step, state, got, u.f.allLogs(u.f.show(u.heldRun)))
	}
}
