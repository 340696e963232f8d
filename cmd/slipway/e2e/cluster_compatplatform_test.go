//go:build e2e && compat

package e2e

import (
	"io"
	"log"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// platformUpgrade is a cluster of the second release, with what that release added.
type platformUpgrade struct {
	*platform
	nodes   *upgrade
	answers []answer
}

// TestE2ECompatPlatform stops a cluster of 5f8258f under traffic, and upgrades it. It has
// services, a volume, secrets, a link, a policy and a waiting promotion.
//
//test:suite compat
//test:once
func TestE2ECompatPlatform(t *testing.T) {
	release := releaseBinary(t, "5f8258f")
	image := publishedBusybox(t)
	d := startPlatform(t, release, 3)
	d.image = image
	u := &platformUpgrade{platform: d, nodes: &upgrade{t: t, release: release, current: d.f.bin, c: d.c, token: d.f.token}}
	nodes, seats := u.nodes, d.c.seats

	d.f.bin = release
	waiting := u.populate()
	containers := d.containers("")
	step := hold(d.f, "executor: process", "")
	stopTraffic := d.startTraffic("stateless", "stateful", "web")

	u.upgradeAll()
	d.wantContainers("", containers)
	step.finish(d.f)
	stopTraffic()

	if kept := u.pushWithWarning("upgraded"); !kept {
		t.Error("a run lacks its warning after the upgrade")
	}
	u.verify(seats[0])
	nodes.refusesDowngrade(seats[2])

	// What the release began continues: its promotion, its pipeline, its volume and its history.
	d.approve(waiting, "first")
	d.pushToBeta("second")
	d.deploy("stateful", "two", volumeConfig)
	d.f.must("rollback", "beta", "--service", "stateful", "--wait")
	if got := servedAt(t, d.serviceURL("beta", "stateful")+"/data/starts"); got != "one\ntwo\none" {
		t.Errorf("the volume was used by %q", got)
	}
	for _, name := range []string{"export", "key"} {
		if err := os.WriteFile(d.f.path(name), []byte(d.f.must("audit", name).stdout), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	d.f.must("audit", "verify", d.f.path("export"), "--key", d.f.path("key"))
}

// upgradeAll stops all nodes, starts the current binary on them, and compares the recorded answers.
func (u *platformUpgrade) upgradeAll() {
	u.t.Helper()
	u.nodes.stopAndUpgrade(u.agent)
	u.f.bin = u.nodes.current
	for _, s := range u.c.seats {
		u.verify(s)
	}
}

// publishedBusybox returns a copy of busybox that a registry serves. On the containerd image store,
// the release pulls every image that it deploys, including a local one.
func publishedBusybox(t *testing.T) string {
	t.Helper()
	needs.Image(t, busybox)
	origin := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	t.Cleanup(origin.Close)
	image := origin.Listener.Addr().String() + "/busybox:1"
	container := docker(t, "create", busybox, "true")
	imageID := docker(t, "commit", "--change", "LABEL mark="+id.New(), container, image)
	docker(t, "rm", container)
	t.Cleanup(func() { docker(t, "rmi", "--force", imageID) })
	docker(t, "push", image)
	return image
}

// populate stores data with the release, and returns the promotion that waits.
func (u *platformUpgrade) populate() (waiting string) {
	u.t.Helper()
	u.nodes.lead(u.c.seats[0]) // only the leader has the metrics that pushToBeta reads
	u.f.pipe("policy: production\napplies: { tier: production }\npromote: { from: [beta], approvals: { count: 1 } }\n", "policy", "apply", "-f", "-")
	u.deploy("stateless", "one", "")
	u.deploy("stateful", "one", volumeConfig)
	waiting = u.pushToBeta("first")
	for _, args := range [][]string{
		{"secret", "ls"},
		{"env", "ls"},
		{"policy", "show", "production"},
		{"volume", "ls"},
		{"release", "ls", "--service", "web"},
		{"service", "history", "beta", "--service", "stateful"},
		{"promotion", "ls", "prod", "--service", "web"},
	} {
		args = append(args, "-o", "json")
		u.answers = append(u.answers, answer{args, u.f.must(args...).stdout})
	}
	return waiting
}

// verify checks that a coordinator gives both CLIs the answers that the release gave.
func (u *platformUpgrade) verify(s *seat) {
	u.t.Helper()
	for _, bin := range []string{u.nodes.release, u.nodes.current} {
		for _, a := range u.answers {
			if lost := lostOutput(a.out, u.nodes.cli(bin, s).must(a.args...).stdout); lost != "" {
				u.t.Errorf("%s %s: %s", bin, strings.Join(a.args, " "), lost)
			}
		}
	}
}

// pushWithWarning builds a branch whose workflow reads a secret and has a warning. It
// reports whether the run kept the warning.
func (u *platformUpgrade) pushWithWarning(branch string) bool {
	u.t.Helper()
	workflow := strings.TrimSuffix(platformBuild, "]\n") + ", { id: never, if: false, executor: process, run: exit 1 }]\n"
	commit := u.push(branch, map[string]string{".slipway/build.yaml": workflow, "branch": branch})
	u.awaitStatus(commit, buildCheck, "success")
	var run struct{ Warnings []struct{ Message string } }
	u.f.must("runs", "show", u.onlyRun(commit).ID, "-o", "json").decode(u.t, &run)
	return len(run.Warnings) > 0
}
