//go:build e2e && compat

package e2e

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// release4Upgrade is a cluster of the fourth release, with what that release added.
type release4Upgrade struct {
	*appsUpgrade
	gitea *giteatest.Server

	// What the release has stored.
	beforeUpgrade  time.Time // between two rows of the database
	reusable       *reuseRun
	orders, stock  *queueProject
	stockPull      proposal // the merged pull request of orders depends on it
	ordersReleased string   // the commit whose promotion waits
}

// TestE2ECompatRelease4 stops and upgrades a cluster of f59b9327, under traffic and under a running
// GitHub Actions job. It then uses everything that the release has stored.
//
//test:suite compat
//test:once
//test:long
func TestE2ECompatRelease4(t *testing.T) {
	release := releaseBinary(t, "f59b932")
	needs.Image(t, actionsImage)
	needs.Image(t, stepPostgres)
	d := startPlatform(t, release, 3)
	nodes := &upgrade{t: t, release: release, current: d.f.bin, c: d.c, token: d.f.token}
	u := &release4Upgrade{
		appsUpgrade: &appsUpgrade{platformUpgrade: &platformUpgrade{platform: d, nodes: nodes}},
		gitea:       giteatest.Start(t, giteatest.Options{}),
	}

	d.f.bin = release
	job := u.startCountingJob()
	u.retainVolume()
	u.saveResult()
	sharded := splitByCount(t, d.f)
	u.mergeBeforeDependency()
	u.writeRows()
	u.record("volume ls -o name", "release ls --service orders -o json", "service history beta --service shop -o json")
	d.f.awaitSignalPoint(job, "count")
	containers := u.servingContainers()
	stopTraffic := d.startTraffic("shop")

	u.upgradeAll()
	u.finishCountingJob(job)
	stopTraffic()
	now := u.servingContainers()
	if len(now) != 3 || !slices.Equal(now, containers) {
		t.Errorf("the upgrade changed the containers from %q to %q", containers, now)
	}

	u.reusesResult("upgraded")
	splitByDurations(t, d.f, "executor: process", sharded)
	u.checkDependency()
	u.checkRetainedVolume()
	u.checkPointInTime()
}

// countingJob prints consecutive numbers until it gets the signal. It then runs the image %s on its engine.
const countingJob = `
  count:
    runs-on: ubuntu-latest
    steps:
      - id: loop
        run: |
          (n=0; until [ -e go ]; do n=$((n+1)); echo "number $n."; sleep 0.2; done; echo "last=$n" >>$GITHUB_OUTPUT) &
          ` + awaitSignal + `
          wait
      - run: docker run --rm %s echo "counted to ${{ steps.loop.outputs.last }}."
`

func (u *release4Upgrade) startCountingJob() string {
	u.t.Helper()
	configureActions(u.t, u.f)
	return u.f.submit(actionsWorkflow(fmt.Sprintf(countingJob, u.f.pushBusybox("default")))).ID
}

// finishCountingJob checks that the job's only attempt passes, and that its log has every number once.
func (u *release4Upgrade) finishCountingJob(run string) {
	u.t.Helper()
	u.f.signal(run, "count")
	u.f.awaitPass(run)
	tries := u.f.show(run).tries()
	if tries != "count=1" {
		u.t.Errorf("the job that ran through the upgrade has the attempts %s", tries)
	}
	log := u.f.rawLog(run + "/count")
	numbers := regexp.MustCompile(`(?m)^number (\d+)\.$`).FindAllStringSubmatch(log, -1)
	for i, number := range numbers {
		if number[1] != strconv.Itoa(i+1) {
			u.t.Fatalf("the job's log has number %s after %d", number[1], i)
		}
	}
	if !strings.Contains(log, fmt.Sprintf("\ncounted to %d.\n", len(numbers))) {
		u.t.Errorf("the job's log has %d numbers, which is not the job's count:\n%s", len(numbers), log)
	}
}

const (
	shopFiles      = "beta/shop/data"
	continuousShop = volumeConfig + `resources:
  db: { type: postgres, image: "` + stepPostgres + `", backup: continuous }
`
)

// retainVolume deploys the shop, and restores its files. Only the retained copy then has the second note.
func (u *release4Upgrade) retainVolume() {
	u.t.Helper()
	note := func(text string) {
		u.f.must("service", "exec", "beta", "--service", "shop", "--", "sh", "-c", "echo "+text+" >>/www/data/notes")
	}
	u.deploy("shop", "open", continuousShop)
	note("saved")
	u.f.must("volume", "backup", shopFiles)
	note("retained")
	u.f.must("volume", "restore", shopFiles, "--yes")
	u.wantNotes("saved")
}

func (u *release4Upgrade) checkRetainedVolume() {
	u.t.Helper()
	u.wantNotes("saved")
	u.f.must("volume", "undo", shopFiles, "--yes")
	u.wantNotes("saved\nretained")
}

func (u *release4Upgrade) wantNotes(want string) {
	u.t.Helper()
	got := servedAt(u.t, u.serviceURL("beta", "shop")+"/data/notes")
	if got != want {
		u.t.Errorf("the volume has the notes %q, want %q", got, want)
	}
}

// writeRows writes rows that are only in the WAL, not in the base backup.
func (u *release4Upgrade) writeRows() {
	u.t.Helper()
	u.awaitArchive()
	u.query("create table orders as select 1 as number")
	u.beforeUpgrade = time.Now()
	u.query("insert into orders values (2)")
	u.backup = u.awaitArchive()
}

// awaitArchive waits until a continuous backup covers the present, and returns its ID.
func (u *release4Upgrade) awaitArchive() (backup string) {
	u.t.Helper()
	now := time.Now()
	u.f.eventually("the WAL is archived", func() bool {
		var list struct {
			Backups []struct {
				ID, Format  string
				CoversUntil time.Time `json:"covers_until"`
			}
		}
		u.call("BackupService/ListBackups", &list)
		for _, b := range list.Backups {
			if b.Format == "postgres-base" && b.CoversUntil.After(now) {
				backup = b.ID
			}
		}
		return backup != ""
	})
	return backup
}

// checkPointInTime restores the release's base backup, first with the WAL of both agents and then with a part of the old one's.
func (u *release4Upgrade) checkPointInTime() {
	u.t.Helper()
	u.query("insert into orders values (3)")
	afterUpgrade := time.Now()
	u.query("insert into orders values (4)")
	backup := u.awaitArchive()
	if backup != u.backup {
		u.t.Errorf("backup %s has the new WAL, instead of the release's backup %s", backup, u.backup)
	}
	for _, c := range []struct {
		name string
		at   time.Time
		want string
	}{
		{"after the upgrade", afterUpgrade, "1\n2\n3"},
		{"before the upgrade", u.beforeUpgrade, "1"},
	} {
		u.f.must("volume", "restore", upgradedVolume, "--at", c.at.Format(time.RFC3339Nano), "--yes")
		got := u.query("select number from orders order by number")
		if got != c.want {
			u.t.Errorf("restored to a time %s, the database has %q, want %q", c.name, got, c.want)
		}
	}
}

// randomResult has another output each time that it executes.
const randomResult = `on: push
timeout: 5m
steps:
  - id: draw
    image: ` + busybox + `
    sources: [lib]
    skip_if_passed: true
    artifacts: [{ paths: [drawn] }]
    run: echo "drawn=$(tee drawn </proc/sys/kernel/random/uuid)" >>"$SLIPWAY_REPORT_DIR/outputs"
`

// pushedRun pushes to main, and returns the finished run.
func (u *release4Upgrade) pushedRun(files map[string]string) *reuseRun {
	u.t.Helper()
	p := &reuseProject{project: u.project}
	return p.result(p.push("main", files), "push")
}

func (u *release4Upgrade) saveResult() {
	u.t.Helper()
	u.reusable = u.pushedRun(map[string]string{".slipway/ci.yaml": randomResult, "lib/main": "1"})
	u.reusesResult("released")
}

// reusesResult changes a file that is no input, and checks that the step supplies the release's result without an agent.
func (u *release4Upgrade) reusesResult(stage string) {
	u.t.Helper()
	r := u.pushedRun(map[string]string{"README": stage})
	step := r.Steps[0]
	want := u.reusable.Steps[0].Outputs
	if step.last(u.t).Agent != "" || step.Reuse.From.Run != u.reusable.ID || !maps.Equal(step.Outputs, want) {
		u.t.Errorf("the %s cluster has not reused the result of run %s: %+v", stage, u.reusable.ID, step)
	}
	drawn := u.f.must("artifact", "get", r.ID+"/draw", "drawn", "--to", "-").stdout
	if drawn != want["drawn"]+"\n" {
		u.t.Errorf("in the %s cluster, the reused artifact has %q, want %q", stage, drawn, want["drawn"])
	}
}

func ordersFiles(page string) map[string]string {
	return map[string]string{
		".slipway/build.yaml": platformBuild,
		".slipway/service.yaml": "service: orders\nrelease: { workflow: build, image: " + busybox + " }\n" + platformServer +
			"  env: { PAGE: " + page + " }\npipeline: [beta]\n",
	}
}

// mergeBeforeDependency merges a pull request of orders that depends on an open one of stock.
func (u *release4Upgrade) mergeBeforeDependency() {
	u.t.Helper()
	u.f.addForge(u.gitea.Config())
	link := func(name string, files map[string]string) *queueProject {
		p := linkProject(u.t, u.f, u.gitea, u.gitea.Config(), name)
		return &queueProject{project: p, start: p.push("main", files)}
	}
	u.orders = link("orders", ordersFiles("first"))
	u.stock = link("stock", map[string]string{"README": "first"})
	u.orders.awaitPromotion("beta", u.orders.start, "succeeded")

	u.stockPull = u.stock.open("second", map[string]string{"README": "second"})
	pull := u.orders.open("second", ordersFiles("second"))
	story := &changeStory{t: u.t, gitea: u.gitea}
	story.describe(u.orders, pull, dependsOn(u.stock, u.stockPull))
	u.ordersReleased = u.mergeByHand(u.orders, pull)
	u.wantGateClosed()
}

// mergeByHand merges a pull request on the forge, and returns the new commit of main.
func (u *release4Upgrade) mergeByHand(p *queueProject, pull proposal) string {
	u.t.Helper()
	path := fmt.Sprintf("/repos/%s/pulls/%d", p.repo, pull.number)
	var shown struct {
		Mergeable   bool
		MergeCommit string `json:"merge_commit_sha"`
	}
	u.f.eventually("Gitea has checked "+path, func() bool {
		u.gitea.Call(u.t, forgetest.Owner, "GET "+path, nil, &shown)
		return shown.Mergeable
	})
	u.gitea.Call(u.t, forgetest.Owner, "POST "+path+"/merge", map[string]string{"Do": "merge"}, nil)
	u.gitea.Call(u.t, forgetest.Owner, "GET "+path, nil, &shown)
	return shown.MergeCommit
}

func (u *release4Upgrade) wantGateClosed() {
	u.t.Helper()
	waiting := u.orders.awaitPromotion("beta", u.ordersReleased, "waiting")
	u.awaitOutput(fmt.Sprintf("depends on %s#%d", u.stock.repo, u.stockPull.number), "promotion", "show", waiting.ID)
	page := u.page("beta", "orders")
	if page != "first" {
		u.t.Errorf("orders serves %q before its dependency is merged", page)
	}
}

// checkDependency checks that the dependency also holds a release of the upgraded cluster, until it is merged.
func (u *release4Upgrade) checkDependency() {
	u.t.Helper()
	u.wantGateClosed()
	u.orders.work.Git("pull", "--quiet", "--ff-only", u.gitea.GitURL(u.orders.repo, forgetest.Writer), "main")
	u.ordersReleased = u.orders.push("main", ordersFiles("third"))
	u.wantGateClosed()
	u.mergeByHand(u.stock, u.stockPull)
	u.orders.awaitPromotion("beta", u.ordersReleased, "succeeded")
	page := u.page("beta", "orders")
	if page != "third" {
		u.t.Errorf("orders serves %q after its dependency is merged", page)
	}
}
