//go:build e2e && compat

package e2e

import (
	"fmt"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/slipway-ci/slipway/shared/base/id"
)

// release5Upgrade is a cluster of the fifth release, with what that release added.
type release5Upgrade struct {
	*appsUpgrade

	// What the release has stored.
	driver      string // of the pool that scales
	code        *repo
	compiled    toolResult
	image, mark string // a mirrored image, and the content of its file /mark
	expiredRun  string
	usage       map[string]any // of that run
}

// TestE2ECompatRelease5 stops a cluster of be7fe087 under traffic, and upgrades it.
// It then uses everything that the release has stored.
//
//test:suite compat
//test:once
//test:long
func TestE2ECompatRelease5(t *testing.T) {
	release := releaseBinary(t, "be7fe08")
	d := startPlatform(t, release, 3, "retention: { max_runs: 2 }\n")
	nodes := &upgrade{t: t, release: release, current: d.f.bin, c: d.c, token: d.f.token}
	u := &release5Upgrade{appsUpgrade: &appsUpgrade{platformUpgrade: &platformUpgrade{platform: d, nodes: nodes}}}

	d.f.bin = release
	u.recordUsage()
	u.deploy("shop", "open", volumeConfig)
	u.fillToolCache()
	u.mirrorImage()
	u.scalePool()
	u.checkScaling()
	u.expireRun()
	u.record("service history beta --service shop -o json")
	containers := u.servingContainers()
	stopTraffic := d.startTraffic("shop")

	u.upgradeAll()
	stopTraffic()
	now := u.servingContainers()
	if len(now) == 0 || !slices.Equal(now, containers) {
		t.Errorf("the upgrade changed the containers from %q to %q", containers, now)
	}

	u.checkScaling()
	u.checkToolCache()
	u.checkMirroredImage()
	u.checkUsage()
}

// scalePool gives all coordinators one directory for the example driver, so that each leader lists the same hosts.
func (u *release5Upgrade) scalePool() {
	u.t.Helper()
	admin := u.nodes.cli(u.nodes.release, u.c.seats[0])
	admin.DataDir = u.f.path("data")
	u.driver = addScalingPool(u.t, admin)
	for _, s := range u.c.seats {
		err := os.Symlink(filepath.Dir(u.driver), filepath.Join(s.dir, "scalers"))
		if err != nil {
			u.t.Fatal(err)
		}
	}
	u.f.must("pool", "scale", "burst", "--command", "local", "--max", "2", "--slots", "1", "--queue", "burst", "--idle", "2s")
}

// checkScaling runs a step on a new host of the pool, and waits until that host has stopped.
func (u *release5Upgrade) checkScaling() {
	u.t.Helper()
	u.f.passes(burst(1, "true"))
	u.f.eventually("the idle hosts have stopped", func() bool { return localHosts(u.driver) == 0 })
}

// compileOn builds a package, and reports whether Go ran its compiler.
func (u *release5Upgrade) compileOn(host string) (res toolResult, compiled bool) {
	u.t.Helper()
	res = u.f.toolResult(u.f.startIn(u.code, "tool_cache: [go]\n"+stepsOn(host, "export GOFLAGS=-x; "+buildLibrary)))
	return res, strings.Contains(res.log, "/compile -o")
}

func (u *release5Upgrade) fillToolCache() {
	u.t.Helper()
	u.code = u.f.newRepo(tinyGoProject)
	res, compiled := u.compileOn("h1")
	if !compiled || res.UploadedBytes == 0 {
		u.t.Fatalf("the release has stored no package: %+v", res)
	}
	u.compiled = res
}

func (u *release5Upgrade) checkToolCache() {
	u.t.Helper()
	listed := u.f.must("cache", "ls").stdout
	if !strings.Contains(listed, "tool:go") {
		u.t.Errorf("the release's tool cache is not listed:\n%s", listed)
	}
	u.f.joined("new", u.c.seats[0].NodeAddr)
	res, compiled := u.compileOn("new")
	if compiled || res.DownloadedBytes == 0 || res.output != u.compiled.output {
		u.t.Errorf("a new host has not used the release's package, whose digest is %q: %+v", u.compiled.output, res)
	}
}

// mirrorImage pulls an image through the mirror, and then stops its origin permanently.
func (u *release5Upgrade) mirrorImage() {
	u.t.Helper()
	origin := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	defer origin.Close()
	address := origin.Listener.Addr().String()
	u.image = address + "/box:1"
	u.mark = id.New()
	// With one new layer, the image shares nothing with the engine's others.
	archive := u.f.path("box.tar")
	docker(u.t, "run", "--name", u.mark, "--network", "none", busybox, "sh", "-c", "echo "+u.mark+" >/mark")
	docker(u.t, "export", "--output", archive, u.mark)
	docker(u.t, "rm", u.mark)
	docker(u.t, "import", "--change", "LABEL mark="+u.mark, archive, u.image)
	docker(u.t, "push", u.image)
	u.removeImage()
	u.f.must("image", "mirror", "add", address, "--endpoint", origin.URL)
	u.checkMirroredImage()
}

// checkMirroredImage runs the image on a host that lacks it.
func (u *release5Upgrade) checkMirroredImage() {
	u.t.Helper()
	u.f.passes(fmt.Sprintf("steps: [{ id: s, timeout: 5m, tags: { host: h1 }, retry: [], image: %q, run: grep %s /mark }]", u.image, u.mark))
	u.removeImage()
}

func (u *release5Upgrade) removeImage() {
	u.t.Helper()
	label := "label=mark=" + u.mark
	u.f.eventually("no container uses the image", func() bool { return len(u.f.containers(label)) == 0 })
	docker(u.t, "rmi", "--force", strings.Fields(docker(u.t, "images", "--quiet", "--filter", label))[0])
}

func (u *release5Upgrade) recordUsage() {
	u.t.Helper()
	u.f.must("tenant", "create", "past")
	u.expiredRun = u.f.passes(stepsOn("h1", "true"), "--tenant", "past").ID
}

// expireRun deletes the archived run as a lifecycle rule would, so that only the summary has its usage.
func (u *release5Upgrade) expireRun() {
	u.t.Helper()
	u.f.eventually("the oldest run is archived", func() bool { return strings.Contains(u.f.do("cluster", "log").stdout, "run.archive") })
	u.usage = u.readUsage()
	if fmt.Sprint(u.usage["passed"]) != "1" {
		u.t.Fatalf("the usage of one step is %v", u.usage)
	}
	objects, err := u.f.store().List(u.t.Context(), u.f.cluster+"/t/past/", "")
	if err != nil {
		u.t.Fatal(err)
	}
	for _, o := range objects {
		err = u.f.store().Delete(u.t.Context(), o.Key)
		if err != nil {
			u.t.Fatal(err)
		}
	}
}

func (u *release5Upgrade) readUsage() (total map[string]any) {
	u.t.Helper()
	u.f.eventually("usage has no warning", func() bool {
		var usage struct {
			Total    map[string]any
			Warnings []string
		}
		u.f.must("usage", "--tenant", "past", "--by", "step", "-o", "json").decode(u.t, &usage)
		total = usage.Total
		return len(usage.Warnings) == 0
	})
	return total
}

func (u *release5Upgrade) checkUsage() {
	u.t.Helper()
	u.f.code(5, nil, "runs", "show", u.expiredRun, "--tenant", "past")
	now := u.readUsage()
	for figure, want := range u.usage {
		if fmt.Sprint(now[figure]) != fmt.Sprint(want) {
			u.t.Errorf("the usage of an expired run has %s %v, and had %v", figure, now[figure], want)
		}
	}
}
